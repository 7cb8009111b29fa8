{{- $own := compact (list .Values.tls.serverSecret .Values.tls.peerSecret .Values.tls.clientSecret) }}
{{- if not (has (len $own) (list 0 3)) }}
{{- fail "set all of tls.serverSecret, tls.peerSecret and tls.clientSecret, or none" }}
{{- end }}
{{- if and .Values.tls.enabled (empty $own) }}
{{- $name := include "skein.name" . }}
{{- $days := int .Values.tls.validityDays }}
{{- $pods := printf "*.%s" (include "skein.domain" .) }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $pods $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) "localhost" }}
{{- /* Peers have their own CA, so that a client certificate cannot act as a member. */}}
{{- $ca := genCA (print $name " CA") $days }}
{{- $peerCa := genCA (print $name " peer CA") $days }}
{{- $pairs := dict
  "server" (genSignedCert "skein-server" (list "127.0.0.1") $hosts $days $ca)
  "client" (genSignedCert "root" nil nil $days $ca)
  "peer" (genSignedCert "skein-peer" nil (list $pods) $days $peerCa) }}
{{- range $role, $pair := $pairs }}
{{- $secret := printf "%s-%s-tls" $name $role }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}
  labels: {{- include "skein.labels" $ | nindent 4 }}
{{- with lookup "v1" "Secret" $.Release.Namespace $secret }}
data: {{ toJson .data }}
{{- else }}
data:
  ca.crt: {{ (ternary $peerCa $ca (eq $role "peer")).Cert | b64enc }}
  tls.crt: {{ $pair.Cert | b64enc }}
  tls.key: {{ $pair.Key | b64enc }}
{{- end }}
{{- end }}
{{- end }}
