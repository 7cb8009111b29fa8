{{/*
Shortens a name. It then ends with a hash, so that names that differ only at the end stay apart.
Takes a list: the name, and the most characters.
*/}}
{{- define "skein.fit" -}}
{{- if le (len (first .)) (last .) }}{{ first . }}
{{- else }}{{ first . | trunc (sub (last .) 6 | int) | trimSuffix "-" }}-{{ first . | sha256sum | trunc 5 }}
{{- end }}
{{- end }}

{{/* The name of the application. In a subchart, .Chart.Name is the alias. */}}
{{- define "skein.app" -}}
{{ include "skein.fit" (list (.Values.nameOverride | default .Chart.Name | lower | replace "_" "-") 63) }}
{{- end }}

{{/*
The full name, with which the names of all objects begin. A label of 63 characters holds a
StatefulSet's name and 11 more, and the longest suffix of a Service has 11.
*/}}
{{- define "skein.name" -}}
{{- $app := include "skein.app" . }}
{{- $usual := contains $app .Release.Name | ternary .Release.Name (print .Release.Name "-" $app) }}
{{- include "skein.fit" (list (.Values.fullnameOverride | default $usual) 52) }}
{{- end }}

{{- define "skein.domain" -}}
{{ include "skein.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The name of the read replicas' StatefulSet. */}}
{{- define "skein.readName" -}}
{{ include "skein.fit" (list (print (include "skein.name" .) "-read") 52) }}
{{- end }}

{{/* Follows the values, for the names of jobs. `readReplicas: 0` counts as an absent value. */}}
{{- define "skein.valuesHash" -}}
{{ list (empty .Values.readReplicas | ternary (omit .Values "readReplicas") .Values) .Chart | toJson | sha256sum | trunc 5 }}
{{- end }}

{{- define "skein.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "skein.selector" -}}
{{ include "skein.component" (list . "member") }}
{{- end }}

{{/* The labels that tell this cluster from all others, also from those of the same release. */}}
{{- define "skein.identity" -}}
app.kubernetes.io/name: {{ include "skein.app" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
skein/cluster: {{ include "skein.name" . | quote }}
{{- end }}

{{- define "skein.labels" -}}
{{- $own := set (include "skein.identity" . | fromYaml) "app.kubernetes.io/managed-by" .Release.Service }}
{{- $common := omit (.Values.commonLabels | default dict) "app.kubernetes.io/component" }}
{{- merge $own $common | toYaml }}
{{- end }}

{{/* The selector of a component's pods. Takes a list: the root context, and the component. */}}
{{- define "skein.component" -}}
{{ include "skein.identity" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* All labels of a component's pods, with the arguments of "skein.component". */}}
{{- define "skein.podLabels" -}}
{{- $values := (first .).Values }}
{{- merge (include "skein.component" . | fromYaml) ($values.podLabels | default dict) ($values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* The metadata of an object. Takes a list: the root context, and the suffix of the name. */}}
{{- define "skein.metadata" -}}
name: {{ print (include "skein.name" (first .)) (last .) | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "skein.labels" (first .) | nindent 2 }}
{{- end }}

{{/* The same for a kind with short names. The list has the most characters as its third item. */}}
{{- define "skein.shortMetadata" -}}
name: {{ include "skein.fit" (list (print (include "skein.name" (first .)) (index . 1)) (last .)) }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "skein.labels" (first .) | nindent 2 }}
{{- end }}

{{/* The values that decide the claims. checks.yaml refuses to change them. */}}
{{- define "skein.storage" -}}
{{- $global := .Values.global | default dict }}
{{- with .Values.storage -}}
size: {{ .size | quote }}
className: {{ coalesce .className $global.storageClass $global.defaultStorageClass | default "" | quote }}
existingClaim: {{ .existingClaim | default "" | quote }}
{{- end }}
{{- end }}

{{/* The claims of a StatefulSet. Takes the result of "skein.storage". */}}
{{- define "skein.claims" -}}
volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .className }}
      storageClassName: {{ eq . "-" | ternary "" . | quote }}
      {{- end }}
      resources:
        requests:
          storage: {{ .size }}
{{- end }}

{{/* The settings of the entry script. */}}
{{- define "skein.settings" -}}
name: {{ include "skein.name" . | quote }}
namespace: {{ .Release.Namespace | quote }}
domain: {{ include "skein.domain" . }}
replicas: {{ .Values.replicas }}
{{- with .Values.readReplicas }}
readReplicas: { name: {{ include "skein.readName" $ | quote }}, count: {{ . }} }
{{- end }}
bootstrap: {{ .Values.bootstrap }}
tls: {{ .Values.tls.enabled }}
shards: {{ .Values.shards }}
shardReplicas: {{ .Values.shardReplicas }}
rejoin: {{ toJson (.Values.rejoin | default list) }}
paused: {{ toJson (.Values.paused | default list) }}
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
{{- $pods := list (printf "*.%s" (include "skein.domain" .)) }}
{{- if .Values.readReplicas }}
  {{- $pods = append $pods (printf "*.%s-read-peers.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain) }}
{{- end }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := concat $pods (list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) "localhost") }}
{{- range $suffix, $exists := dict "consul" .Values.consul.enabled "read" .Values.readReplicas "zookeeper" .Values.zookeeper.enabled }}
  {{- if $exists }}
    {{- $host := printf "%s-%s.%s" $name $suffix $.Release.Namespace }}
    {{- $hosts = concat $hosts (list (print $name "-" $suffix) $host (print $host ".svc") (print $host ".svc." $.Values.clusterDomain)) }}
  {{- end }}
{{- end }}
{{- $ips := list "127.0.0.1" }}
{{- range .Values.tls.extraHosts }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $ips = append $ips . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end -}}
server: { ca: ca, name: skein-server, hosts: {{ toJson $hosts }}, ips: {{ toJson $ips }} }
peer: { ca: peer-ca, name: skein-peer, hosts: {{ toJson $pods }}, ips: [] }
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

{{/* Not empty if a pod is ready. Takes the pod. */}}
{{- define "skein.isReady" -}}
{{- range dig "status" "conditions" list . }}{{ if and (eq .type "Ready") (eq .status "True") }}true{{ end }}{{ end }}
{{- end }}

{{/* The service account of the members and the backup. Empty for the namespace's default. */}}
{{- define "skein.serviceAccount" -}}
{{- if (.Values.serviceAccount).name }}{{ .Values.serviceAccount.name }}
{{- else if or .Values.rememberCluster (.Values.serviceAccount).annotations }}{{ include "skein.name" . }}
{{- end }}
{{- end }}

{{/* Pod fields that all pods share. */}}
{{- define "skein.pod" -}}
automountServiceAccountToken: false
# A Service named etcd would otherwise set ETCD_ variables.
enableServiceLinks: false
# The image's own user is root.
securityContext: {{ toJson .Values.podSecurityContext }}
{{- $pullSecrets := list }}
{{- range concat ((.Values.global | default dict).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
  {{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
imagePullSecrets: {{ uniq $pullSecrets | toJson }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{/* The image fields of a container. global.imageRegistry replaces the repository's own host. */}}
{{- define "skein.image" -}}
{{- $repository := .Values.image.repository }}
{{- with (.Values.global | default dict).imageRegistry }}
  {{- $repository = print (trimSuffix "/" .) "/" (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") }}
{{- end -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"") | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* Container fields that all pods share. It ends inside the list `env`. */}}
{{- define "skein.container" -}}
{{ include "skein.image" . }}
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
