apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
  annotations:
    skein/storage: {{ toJson .Values.storage | quote }}
spec:
  serviceName: {{ include "skein.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum, so none may wait for another.
  podManagementPolicy: Parallel
  # A restarted member counts as healthy for its peers after five seconds.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "skein.component" (list . "member") | fromYaml) .Values.podLabels | toJson }}
      annotations: {{ merge (dict "skein/checksum" (include "skein.checksum" .)) .Values.podAnnotations | toJson }}
    {{- include "skein.member" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
