{{- /*
Refuses a new pod template if its rollout would take the quorum. It renders nothing.

The controller replaces pods from the highest ordinal down, and waits until each is ready. It
ignores pods that are down further below (kubernetes/kubernetes#96218). So when a pod restarts,
those above it are ready, and those below it are as they are now.
MaxUnavailableStatefulSet fixes that, but no API shows whether the controller has that gate on.
*/}}
{{- $name := include "skein.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $checksum := include "skein.checksum" . }}
{{- $annotations := dig "spec" "template" "metadata" "annotations" dict $live }}
{{- $strategy := dig "spec" "updateStrategy" "type" "" $live }}
{{- if and (eq $strategy "RollingUpdate") (ne (get $annotations "skein/checksum") $checksum) }}
  {{- /* The size of a Raft group. New pods are at the top, so they join before an old pod restarts. */}}
  {{- $voters := empty .Values.shards | ternary .Values.replicas (min .Values.replicas .Values.shardReplicas) }}
  {{- $ready := 0 }}
  {{- $down := list }}
  {{- $blockers := list }}
  {{- range until (min $live.spec.replicas .Values.replicas | int) }}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace (print $name "-" .) }}
    {{- if or (not (include "skein.isReady" $pod)) (dig "metadata" "deletionTimestamp" "" $pod) }}
      {{- $down = append $down (print $name "-" .) }}
    {{- else }}
      {{- $ready = add1 $ready }}
      {{- $own := dig "metadata" "annotations" dict $pod }}
      {{- $restart := "kubectl.kubernetes.io/restartedAt" }}
      {{- $stays := and (eq (get $own "skein/checksum") $checksum) (eq (get $own $restart) (get $annotations $restart)) }}
      {{- if and (not $stays) (le (sub $voters (add1 (len $down))) (div $voters 2)) }}
        {{- $blockers = $down }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- /* With only one ready pod, restart-hook.yaml applies. */}}
  {{- if and $blockers (gt $ready (max 1 (div (min $voters $live.spec.replicas) 2))) }}
    {{- $kubectl := print "kubectl -n " .Release.Namespace }}
    {{- $pods := join " " $blockers }}
    {{- fail (list
      (printf "this upgrade would restart a healthy member while %s is not ready, and the cluster would lose its quorum." (join " or " $blockers))
      "Wait for that pod, or repair it first; its log and `kubectl describe pod` give the cause. If it needs the new values, stop automatic restarts:"
      (printf `  %s patch statefulset %s -p '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'` $kubectl $name)
      "Repeat this upgrade without --wait or --force-replace, and replace only what is broken:"
      (printf "  %s delete pod %s" $kubectl $pods)
      "Then let the rollout continue:"
      (printf `  %s wait --for=condition=Ready --timeout=10m pod %s && %s patch statefulset %s -p '{"spec":{"updateStrategy":null}}'` $kubectl $pods $kubectl $name)
      | join "\n") }}
  {{- end }}
{{- end }}
