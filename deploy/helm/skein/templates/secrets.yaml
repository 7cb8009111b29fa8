{{- if and .Values.tls.enabled (not .Values.tls.serverSecret) (not .Values.tls.certManager.enabled) }}
{{- $name := include "skein.name" . }}
{{- $cas := dict }}
{{- range $role := list "ca" "peer-ca" }}
{{- with lookup "v1" "Secret" $.Release.Namespace (print $name "-" $role) }}
{{- $_ := set $cas $role (buildCustomCert (get .data "tls.crt") (get .data "tls.key")) }}
{{- else }}
{{- $_ := set $cas $role (genCA (print $name "-" $role) 7300) }}
{{- end }}
---
# No pod mounts a CA. Like the volumes, it outlives the release.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "skein.metadata" (list $ (print "-" $role)) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  tls.crt: {{ (get $cas $role).Cert | b64enc }}
  tls.key: {{ (get $cas $role).Key | b64enc }}
{{- end }}
{{- range $role, $spec := include "skein.certificates" . | fromYaml }}
{{- $ca := get $cas $spec.ca }}
{{- $days := int $.Values.tls.validityDays }}
{{- $checksum := list $spec $days $ca.Cert | toJson | sha256sum }}
{{- $live := lookup "v1" "Secret" $.Release.Namespace (print $name "-" $role "-tls") }}
---
# The certificate is issued again if its Secret is gone, or its names, lifetime or CA have changed.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "skein.metadata" (list $ (print "-" $role "-tls")) | nindent 2 }}
  annotations:
    skein/checksum: {{ quote $checksum }}
{{- if eq (dig "metadata" "annotations" "skein/checksum" "" $live) $checksum }}
data: {{ toJson $live.data }}
{{- else }}
{{- $pair := genSignedCert $spec.name $spec.ips $spec.hosts $days $ca }}
data:
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $pair.Cert | b64enc }}
  tls.key: {{ $pair.Key | b64enc }}
{{- end }}
{{- end }}
{{- end }}
