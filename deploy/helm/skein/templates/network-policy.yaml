{{- if .Values.networkPolicy.enabled }}
{{- $members := include "skein.selector" . | fromYaml }}
{{- $release := dict "podSelector" (dict "matchLabels" (omit $members "app.kubernetes.io/component")) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "skein.metadata" (list . "") | nindent 2 }}
spec:
  podSelector: {{ toJson $release.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 2380 }]
      from:
        - podSelector: { matchLabels: {{ toJson $members }} }
        {{- if .Values.readReplicas }}
        - podSelector: { matchLabels: {{ include "skein.component" (list . "read-replica") | fromYaml | toJson }} }
        {{- end }}
    - ports: [{ port: 2379 }{{ if .Values.consul.enabled }}, { port: 8500 }, { port: 8600 }, { port: 8600, protocol: UDP }{{ end }}{{ if .Values.zookeeper.enabled }}, { port: 2181 }{{ end }}]
      from: {{ prepend (.Values.networkPolicy.clientsFrom | default list) $release | toJson }}
    - ports: [{ port: 2381 }, { port: 2382 }, { port: 2383 }]
      from: {{ prepend (.Values.networkPolicy.metricsFrom | default list) $release | toJson }}
{{- end }}
