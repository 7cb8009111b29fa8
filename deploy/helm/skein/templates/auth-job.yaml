{{- if .Values.auth.enabled }}
# A running cluster gets its logins only after the last pod is ready. This job keeps an upgrade
# from succeeding while the cluster still serves without them, or with earlier permissions. An
# installation may find a cluster on its volumes too.
apiVersion: batch/v1
kind: Job
# The name follows the values, because `kubectl apply` cannot update a job.
# It is also all that Helm's error and `helm status` tell about a job that has failed.
{{- $suffix := include "skein.valuesHash" . | print "-fails-if-store-is-open-" }}
metadata:
  name: {{ include "skein.fit" (list (include "skein.name" .) (len $suffix | sub 63 | int)) }}{{ $suffix }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "skein.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # The job only reads, so it may outlast Helm's timeout. This allows the rollout of many pods.
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 3600
  template: {{- include "skein.hookPod" (list . "auth" "await-auth") | nindent 4 }}
{{- end }}
