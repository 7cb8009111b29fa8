{{- $storage := include "skein.storage" . | fromYaml }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
  annotations:
    skein/storage: {{ toJson $storage | quote }}
    # Tells the aliases of this chart in one release apart, whatever their names are.
    skein/chart: {{ dir .Template.BasePath | quote }}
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
      labels: {{ include "skein.podLabels" (list . "member") }}
      annotations: {{ merge (dict "skein/checksum" (include "skein.checksum" .)) (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "skein") | toJson }}
    {{- include "skein.member" . | nindent 4 }}
  {{- if not $storage.existingClaim }}
  {{- include "skein.claims" $storage | nindent 2 }}
  {{- end }}
