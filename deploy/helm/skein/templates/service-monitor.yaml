{{- if .Values.serviceMonitor.enabled }}
{{- /* The alert rules take each job with "skein" in its name for the members of one cluster. */}}
{{- $release := print .Release.Namespace "/" (include "skein.name" .) }}
{{- $jobs := dict "member" (print "skein/" $release) }}
{{- if .Values.readReplicas }}
{{- $_ := set $jobs "read-replica" (print "skein-read-replicas/" $release) }}
{{- end }}
{{- if .Values.backup.to }}
{{- $_ := set $jobs "backup" (print "backup/" (replace "skein" "Skein" $release)) }}
{{- end }}
{{- if .Values.consul.enabled }}
{{- $_ := set $jobs "consul" (print "consul/" (replace "skein" "Skein" $release)) }}
{{- end }}
{{- if .Values.zookeeper.enabled }}
{{- $_ := set $jobs "zookeeper" (print "zookeeper/" (replace "skein" "Skein" $release)) }}
{{- end }}
{{- range $component, $job := $jobs }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{- $metadata := include "skein.metadata" (list $ (print "-" $component)) | fromYaml }}
{{- $_ := mergeOverwrite $metadata.labels ($.Values.serviceMonitor.labels | default dict) }}
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "skein.component" (list $ $component) | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ $.Values.serviceMonitor.interval }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
{{- end }}
{{- end }}
