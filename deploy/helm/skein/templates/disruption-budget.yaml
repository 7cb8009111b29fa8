{{- if ge (int .Values.replicas) 3 }}
# With one or two members, every eviction costs the quorum, and a budget would block all drains.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
{{- end }}
