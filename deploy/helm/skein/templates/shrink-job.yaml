{{- $live := lookup "v1" "ConfigMap" .Release.Namespace (include "skein.name" .) }}
{{- $settings := dig "data" "settings.json" "{}" $live | fromJson }}
{{- $before := $settings.replicas }}
{{- /* Surplus read replicas are removed after their pods, also those of an upgrade that failed. */}}
{{- /* `helm template` and a later rollback cannot know the number, so there the job finds it out. */}}
{{- $mayShrink := or (not $before) (lt (int .Values.replicas) (int $before)) }}
{{- /* An uninstalled release may have had more members. It has left their volumes. */}}
{{- $nextClaim := printf "data-%s-%d" (include "skein.name" .) (int .Values.replicas) }}
{{- $hadMore := lookup "v1" "PersistentVolumeClaim" .Release.Namespace $nextClaim }}
# Drains and removes surplus members before their pods are deleted. If it fails, Helm changes
# nothing. The second run removes a pod that was recreated, and joined again, in between.
apiVersion: batch/v1
kind: Job
# The name follows the values, because `kubectl apply` cannot update a job.
metadata: {{- include "skein.shortMetadata" (list . (include "skein.valuesHash" . | print "-shrink-") 63) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if $mayShrink }}pre-upgrade,post-upgrade,{{ else if or $settings.readReplicas $hadMore }}post-upgrade,{{ end }}{{ if $hadMore }}post-install,{{ end }}pre-rollback,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # Below Helm's default timeout, so that the job cannot act after Helm has given up.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template: {{- include "skein.hookPod" (list . "shrink" (print "shrink " .Values.replicas)) | nindent 4 }}
