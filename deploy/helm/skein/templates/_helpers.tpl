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
{{ include "skein.component" (list . "member") }}
{{- end }}

{{- define "skein.labels" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The labels of the pods of a component. Takes a list: the root context, and the component. */}}
{{- define "skein.component" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The metadata of an object. Takes a list: the root context, and the suffix of the name. */}}
{{- define "skein.metadata" -}}
name: {{ include "skein.name" (first .) }}{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "skein.labels" (first .) | nindent 2 }}
{{- end }}

{{/* The settings of the entry script. */}}
{{- define "skein.settings" -}}
name: {{ include "skein.name" . | quote }}
domain: {{ include "skein.domain" . }}
replicas: {{ .Values.replicas }}
bootstrap: {{ .Values.bootstrap }}
tls: {{ .Values.tls.enabled }}
shards: {{ .Values.shards }}
shardReplicas: {{ .Values.shardReplicas }}
rejoin: {{ toJson (.Values.rejoin | default list) }}
backupTo: {{ .Values.backup.to | default "" | quote }}
restore: {{ if .Values.restore.from }}{{ prepend (.Values.restore.extraArgs | default list) .Values.restore.from | toJson }}{{ else }}[]{{ end }}
{{- end }}

{{/* The values that the members' data depends on. checks.yaml refuses to change them. */}}
{{- define "skein.fixed" -}}
tls.enabled: {{ .Values.tls.enabled }}
tls.certManager.enabled: {{ .Values.tls.certManager.enabled }}
shards: {{ .Values.shards }}
shardReplicas: {{ .Values.shardReplicas }}
clusterDomain: {{ .Values.clusterDomain }}
encryption.keySecret: {{ empty .Values.encryption.keySecret | ternary "unset" "set" }}
auth.enabled: {{ .Values.auth.enabled }}
{{- end }}

{{/* The certificates to issue. Peers have their own CA, so that a client cannot act as a member. */}}
{{- define "skein.certificates" -}}
{{- $name := include "skein.name" . }}
{{- $pods := printf "*.%s" (include "skein.domain" .) }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $pods $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) "localhost" }}
{{- range list "consul" "zookeeper" }}
  {{- if (get $.Values .).enabled }}
    {{- $host := printf "%s-%s.%s" $name . $.Release.Namespace }}
    {{- $hosts = concat $hosts (list (print $name "-" .) $host (print $host ".svc") (print $host ".svc." $.Values.clusterDomain)) }}
  {{- end }}
{{- end }}
{{- $ips := list "127.0.0.1" }}
{{- range .Values.tls.extraHosts }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $ips = append $ips . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end -}}
server: { ca: ca, name: skein-server, hosts: {{ toJson $hosts }}, ips: {{ toJson $ips }} }
peer: { ca: peer-ca, name: skein-peer, hosts: [{{ quote $pods }}], ips: [] }
client: { ca: ca, name: root, hosts: [], ips: [] }
{{- range .Values.auth.users }}
user-{{ .name }}: { ca: ca, name: {{ quote .name }}, hosts: [], ips: [] }
{{- end }}
{{- end }}

{{/* The Secrets that pods mount, by their directory. A Secret that is not in use is empty. */}}
{{- define "skein.secrets" -}}
keys/data: {{ .Values.encryption.keySecret | quote }}
keys/backup: {{ .Values.backup.keySecret | quote }}
zookeeper: {{ .Values.zookeeper.usersSecret | quote }}
{{- range ternary (list "server" "peer" "client") list .Values.tls.enabled }}
tls/{{ . }}: {{ get $.Values.tls (print . "Secret") | default (printf "%s-%s-tls" (include "skein.name" $) .) | quote }}
{{- end }}
{{- end }}

{{/* The extra volumes, and those of Secrets. Takes a list: the root context, and directories. */}}
{{- define "skein.volumes" -}}
{{- $secrets := include "skein.secrets" (first .) | fromYaml }}
{{- range $dir := rest . }}
{{- with get $secrets $dir }}
- { name: {{ replace "/" "-" $dir }}, secret: { secretName: {{ quote . }} } }
{{- end }}
{{- end }}
{{- range (first .).Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The mounts for "skein.volumes", with the same arguments. */}}
{{- define "skein.mounts" -}}
{{- $secrets := include "skein.secrets" (first .) | fromYaml }}
{{- range $dir := rest . }}
{{- if get $secrets $dir }}
- { name: {{ replace "/" "-" $dir }}, mountPath: /skein/{{ $dir }} }
{{- end }}
{{- end }}
{{- range (first .).Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* A variable with a password. Takes a list: the name of the variable, and of the Secret. */}}
{{- define "skein.password" -}}
- name: {{ first . }}
  valueFrom:
    secretKeyRef: { name: {{ last . | quote }}, key: password }
{{- end }}

{{/* Pod fields that all pods share. */}}
{{- define "skein.pod" -}}
automountServiceAccountToken: false
# A Service named etcd would otherwise set ETCD_ variables.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{/* Container fields that all pods share. It ends inside the list `env`. */}}
{{- define "skein.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"") | quote }}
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
  {{- else if .Values.auth.enabled }}
  - name: ETCDCTL_USER
    value: root
  {{- include "skein.password" (list "ETCDCTL_PASSWORD" .Values.auth.rootPasswordSecret) | nindent 2 }}
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
