{{- if .Values.tls.certManager.enabled }}
{{- $name := include "skein.name" . }}
{{- $issuers := dict "ca" .Values.tls.certManager.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "skein.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- range $role := list "ca" "peer-ca" }}
{{- if not (get $issuers $role) }}
{{- $_ := set $issuers $role (dict "name" (print $name "-" $role)) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "skein.metadata" (list $ (print "-" $role)) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-{{ $role }}
  secretName: {{ $name }}-{{ $role }}
  duration: 175200h
  # A new key would invalidate all certificates at once.
  privateKey: { algorithm: ECDSA, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "skein.metadata" (list $ (print "-" $role)) | nindent 2 }}
spec:
  ca: { secretName: {{ $name }}-{{ $role }} }
{{- end }}
{{- end }}
{{- range $role, $spec := include "skein.certificates" . | fromYaml }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "skein.metadata" (list $ (print "-" $role)) | nindent 2 }}
spec:
  commonName: {{ quote $spec.name }}
  secretName: {{ $name }}-{{ $role }}-tls
  {{- with $spec.hosts }}
  dnsNames: {{ toJson . }}
  {{- end }}
  {{- with $spec.ips }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, client auth{{ if $spec.hosts }}, server auth{{ end }}]
  privateKey: { algorithm: ECDSA }
  issuerRef: {{ get $issuers $spec.ca | toJson }}
{{- end }}
{{- end }}
