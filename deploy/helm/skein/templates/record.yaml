{{- if .Values.rememberCluster }}
{{- $name := include "skein.name" . }}
# The members write the data of this ConfigMap. The chart renders none, so upgrades keep it.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "skein.metadata" (list . "-record") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-record]
    verbs: [get, patch]
  {{- if .Values.auth.enabled }}
  # The first pod warns with an event if it cannot enable authentication.
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "skein.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }} }
{{- end }}
