# Drains and removes surplus members before their pods are deleted. If it fails, Helm changes
# nothing. The second run removes a pod that was recreated, and joined again, in between.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "skein.name" . }}-shrink
  labels: {{- include "skein.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,post-upgrade,pre-rollback,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # Below Helm's default timeout, so that the job cannot act after Helm has given up.
  activeDeadlineSeconds: 240
  template:
    spec:
      restartPolicy: Never
      {{- include "skein.pod" . | nindent 6 }}
      containers:
        - name: shrink
          command: [node, config/entry.mts, shrink]
          {{- include "skein.container" . | nindent 10 }}
            # The ConfigMap still has the settings from before the upgrade.
            - name: SETTINGS
              value: {{ include "skein.settings" . | quote }}
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            - { name: config, mountPath: /skein/config }
            {{- if .Values.tls.enabled }}
            - { name: tls-client, mountPath: /skein/tls/client }
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "skein.name" . }}
        {{- if .Values.tls.enabled }}
        {{- include "skein.tlsVolume" (list . "client") | nindent 8 }}
        {{- end }}
