{{- /*
A rolling update waits until each new pod is ready, and a pod is ready only with a quorum. So a
correction would never get beyond the last pod of a cluster that is down.

This hook has the name of the StatefulSet. Helm therefore deletes the StatefulSet and its pods, and
the upgrade creates them again. The volumes stay. The hook runs no container, so it needs no image.

Invariant: it is rendered only if at most one pod is ready. A rolling update of such a cluster
interrupts the service too.
*/}}
{{- $name := include "skein.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $ready := 0 }}
{{- $isStuck := false }}
{{- range until (dig "spec" "replicas" 0 $live | int) }}
  {{- with lookup "v1" "Pod" $.Release.Namespace (print $name "-" .) }}
    {{- if include "skein.isReady" . }}
      {{- $ready = add1 $ready }}
    {{- else if ne (dig "metadata" "annotations" "skein/checksum" "" .) (include "skein.checksum" $) }}
      {{- $isStuck = true }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $isStuck (le $ready 1) }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # After the hook that removes members.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  replicas: 0
  serviceName: {{ $name }}-peers
  selector:
    matchLabels: {{- include "skein.component" (list . "restart") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "skein.component" (list . "restart") | nindent 8 }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      containers:
        - name: never-started
          {{- include "skein.container" . | nindent 10 }}
{{- end }}
