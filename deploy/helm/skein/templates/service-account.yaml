{{- if and (include "skein.serviceAccount" .) (not (.Values.serviceAccount).name) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
  annotations: {{ (.Values.serviceAccount).annotations | default dict | toJson }}
{{- end }}
