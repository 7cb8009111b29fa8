{{/* The spec of a member's pod. For a read replica, the context has `isReadReplica`. */}}
{{- define "skein.member" -}}
{{- $selector := include "skein.component" (list . (empty .isReadReplica | ternary "member" "read-replica")) }}
{{- $secrets := list . "tls/server" "tls/peer" "tls/client" "keys/data" "keys/backup" -}}
spec:
  {{- include "skein.pod" . | nindent 2 }}
  {{- with include "skein.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  priorityClassName: {{ .Values.priorityClassName | quote }}
  topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
  affinity:
    podAntiAffinity:
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $selector)) }}
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ toJson $term }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm: {{ toJson $term }}
      {{- end }}
  {{- if or .Values.volumePermissions.enabled .Values.extraInitContainers }}
  initContainers:
    {{- if .Values.volumePermissions.enabled }}
    {{- $ids := .Values.podSecurityContext }}
    # Kubernetes applies fsGroup only to some kinds of volumes, and not to hostPath or NFS.
    - name: volume-permissions
      {{- include "skein.image" . | nindent 6 }}
      command: [chown, -hR, "{{ int $ids.runAsUser }}:{{ coalesce $ids.fsGroup $ids.runAsGroup | int }}", /skein/data]
      workingDir: /skein
      securityContext:
        runAsUser: 0
        runAsNonRoot: false
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL], add: [CHOWN, DAC_OVERRIDE] }
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - { name: data, mountPath: /skein/data }
    {{- end }}
    {{- range .Values.extraInitContainers }}
    - {{ toJson . }}
    {{- end }}
  {{- end }}
  containers:
    - name: skein
      command: [node, config/entry.mts, start]
      args: {{ toJson .Values.extraArgs }}
      {{- include "skein.container" . | nindent 6 }}
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        {{- if .Values.rememberCluster }}
        - name: RECORD_PATH
          value: /api/v1/namespaces/{{ .Release.Namespace }}/configmaps/{{ include "skein.name" . }}-record
        {{- end }}
        {{- if and .Values.quotaPrefixPercent (not .Values.shards) }}
        - { name: ETCD_QUOTA_PREFIX_PERCENT, value: {{ quote .Values.quotaPrefixPercent }} }
        {{- end }}
        {{- if .Values.encryption.keySecret }}
        - { name: ETCD_ENCRYPTION_KEY_FILE, value: keys/data/key }
        {{- end }}
        {{- if .Values.backup.keySecret }}
        - { name: BACKUP_KEY_FILE, value: keys/backup/key }
        {{- end }}
        {{- if .Values.auth.enabled }}
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: AUTH_USERS
          value: {{ .Values.auth.users | default list | toJson | quote }}
        {{- end }}
        {{- with .Values.auth.rootPasswordSecret }}
        {{- include "skein.password" (list "ROOT_PASSWORD" .) | nindent 8 }}
        {{- end }}
        {{- range $at, $user := .Values.auth.users }}
        {{- with $user.passwordSecret }}
        {{- include "skein.password" (list (print "PASSWORD_" $at) .) | nindent 8 }}
        {{- end }}
        {{- end }}
      {{- with .Values.backup.credentialsSecret }}
      envFrom:
        - secretRef: { name: {{ quote . }} }
      {{- end }}
      ports:
        - { name: client, containerPort: 2379 }
        - { name: peer, containerPort: 2380 }
        - { name: metrics, containerPort: 2381 }
      # A start verifies the whole database. This allows ten minutes.
      startupProbe:
        httpGet: { path: /livez, port: metrics }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 300
      livenessProbe:
        httpGet: { path: /livez, port: metrics }
        periodSeconds: 10
        timeoutSeconds: 10
        failureThreshold: 6
      readinessProbe:
        httpGet: { path: {{ empty .isReadReplica | ternary "/readyz" (quote "/readyz?exclude=non_learner") }}, port: metrics }
        periodSeconds: 5
        timeoutSeconds: 5
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - { name: data, mountPath: /skein/data }
        - { name: config, mountPath: /skein/config }
        - { name: tmp, mountPath: /skein/tmp }
        {{- if .Values.rememberCluster }}
        - { name: api, mountPath: /skein/api }
        {{- end }}
        {{- include "skein.mounts" $secrets | trim | nindent 8 }}
    {{- range .Values.extraContainers }}
    - {{ toJson . }}
    {{- end }}
  volumes:
    {{- with .Values.storage.existingClaim }}
    - name: data
      persistentVolumeClaim: { claimName: {{ quote . }} }
    {{- end }}
    - name: config
      configMap:
        name: {{ include "skein.name" . }}
    - name: tmp
      emptyDir: {}
    {{- if .Values.rememberCluster }}
    - name: api
      projected:
        sources:
          - serviceAccountToken: { path: token }
          - configMap: { name: kube-root-ca.crt }
    {{- end }}
    {{- include "skein.volumes" $secrets | trim | nindent 4 }}
{{- end }}

{{/* Differs between two releases if their members' pods differ. A cloud adds its role to new pods only. */}}
{{- define "skein.checksum" -}}
{{ list (include "skein.member" . | fromYaml) (include "skein.podLabels" (list . "member")) .Values.podAnnotations | concat (compact (list (.Values.serviceAccount).annotations)) | toJson | sha256sum }}
{{- end }}
