# The settings are not part of the pod template, so scaling restarts no member.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
data:
  settings.json: {{ include "skein.settings" . | fromYaml | toJson | quote }}
  fixed.yaml: {{ include "skein.fixed" . | quote }}
  {{- (.Files.Glob "files/*").AsConfig | nindent 2 }}
