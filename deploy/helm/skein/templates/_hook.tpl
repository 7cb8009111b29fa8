{{/*
The pod of a job that runs a command of the entry script. Takes a list: the root context, the
component, and the command.
*/}}
{{- define "skein.hookPod" -}}
{{- $root := first . -}}
metadata:
  labels: {{ include "skein.podLabels" (list $root (index . 1)) }}
spec:
  restartPolicy: Never
  {{- include "skein.pod" $root | nindent 2 }}
  containers:
    - name: {{ index . 1 }}
      # Argo CD also runs a hook before the first sync, when the volumes below are empty.
      command:
        - sh
        - -c
        - test ! -e config/entry.mts || exec node config/entry.mts {{ last . }}
      {{- include "skein.container" $root | replace "key: password }" "key: password, optional: true }" | nindent 6 }}
      {{- if and (eq (index . 1) "auth") $root.Values.auth.rootPasswordSecret }}
        - name: ROOT_PASSWORD
          valueFrom:
            secretKeyRef: { name: {{ quote $root.Values.auth.rootPasswordSecret }}, key: password, optional: true }
      {{- end }}
      {{- if eq (index . 1) "auth" }}
        - name: AUTH_USERS
          value: {{ $root.Values.auth.users | default list | toJson | quote }}
        {{- range $at, $user := $root.Values.auth.users }}
        {{- with $user.passwordSecret }}
        - name: PASSWORD_{{ $at }}
          valueFrom:
            secretKeyRef: { name: {{ quote . }}, key: password, optional: true }
        {{- end }}
        {{- end }}
      {{- end }}
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests: { cpu: 50m, memory: 128Mi }
        limits: { memory: 256Mi }
      volumeMounts:
        - { name: config, mountPath: /skein/config }
        {{- if $root.Values.tls.enabled }}
        - { name: tls-client, mountPath: /skein/tls/client }
        {{- end }}
  volumes:
    - name: config
      configMap: { name: {{ include "skein.name" $root }}, optional: true }
    {{- with get (include "skein.secrets" $root | fromYaml) "tls/client" }}
    - name: tls-client
      secret: { secretName: {{ quote . }}, optional: true }
    {{- end }}
{{- end }}
