{{- define "skein.name" -}}
{{ .Release.Name }}
{{- end }}

{{- define "skein.domain" -}}
{{ include "skein.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "skein.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "skein.selector" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: member
{{- end }}

{{- define "skein.labels" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The settings of the entry script, as JSON. */}}
{{- define "skein.settings" -}}
{{ dict "name" (include "skein.name" .) "domain" (include "skein.domain" .) "replicas" (int .Values.replicas) "bootstrap" .Values.bootstrap "tls" .Values.tls.enabled "shards" (int .Values.shards) "shardReplicas" (int .Values.shardReplicas) | toJson }}
{{- end }}

{{/* The volume of one TLS Secret. Takes a list: the root context, and server, peer or client. */}}
{{- define "skein.tlsVolume" -}}
{{- $root := first . }}
{{- $role := last . -}}
- name: tls-{{ $role }}
  secret:
    secretName: {{ get $root.Values.tls (print $role "Secret") | default (printf "%s-%s-tls" (include "skein.name" $root) $role) }}
    defaultMode: 0440
{{- end }}

{{/* Pod fields that members and the scaling hook share. */}}
{{- define "skein.pod" -}}
automountServiceAccountToken: false
# A Service named etcd would otherwise set ETCD_ variables.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{/* Container fields that members and the scaling hook share. It ends inside the list `env`. */}}
{{- define "skein.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toString) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
workingDir: /skein
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
env:
  - name: ETCDCTL_ENDPOINTS
    value: {{ include "skein.scheme" . }}://127.0.0.1:2379
  {{- if .Values.tls.enabled }}
  - name: ETCDCTL_CACERT
    value: tls/client/ca.crt
  - name: ETCDCTL_CERT
    value: tls/client/tls.crt
  - name: ETCDCTL_KEY
    value: tls/client/tls.key
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
