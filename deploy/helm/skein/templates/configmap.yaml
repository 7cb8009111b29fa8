# The settings are not part of the pod template, so scaling restarts no member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skein.name" . }}
  labels: {{- include "skein.labels" . | nindent 4 }}
data:
  settings.json: {{ include "skein.settings" . | quote }}
  entry.mts: | {{- .Files.Get "files/entry.mts" | nindent 4 }}
