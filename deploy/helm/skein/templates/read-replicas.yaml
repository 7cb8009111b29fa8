{{- if .Values.readReplicas }}
{{- $selector := include "skein.component" (list . "read-replica") }}
{{- $storage := omit (include "skein.storage" . | fromYaml) "existingClaim" }}
{{- /* A read replica neither creates the cluster nor its users, so it gets no rights for that. */}}
{{- $values := deepCopy .Values }}
{{- $_ := set $values "rememberCluster" false }}
{{- $_ := unset $values "serviceAccount" }}
{{- $_ := set $values.storage "existingClaim" "" }}
{{- $_ := set $values.auth "users" list }}
{{- $_ := set $values.backup "credentialsSecret" "" }}
{{- $_ := set $values.backup "keySecret" "" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "skein.shortMetadata" (list . "-read" 52) | nindent 2 }}
  annotations:
    skein/storage: {{ toJson $storage | quote }}
spec:
  serviceName: {{ include "skein.name" . }}-read-peers
  replicas: {{ .Values.readReplicas }}
  # The entry script orders the joins. A read replica that is down must not hold up the others.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{ include "skein.podLabels" (list . "read-replica") }}
      annotations: {{ merge (dict) (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "skein") | toJson }}
    {{- include "skein.member" (dict "Values" $values "Release" .Release "Chart" .Chart "isReadReplica" true) | nindent 4 }}
  {{- include "skein.claims" $storage | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "skein.metadata" (list . "-read") | nindent 2 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
---
apiVersion: v1
kind: Service
metadata: {{- include "skein.metadata" (list . "-read-peers") | nindent 2 }}
    app.kubernetes.io/component: read-replica
spec:
  clusterIP: None
  # The leader must find a read replica before that can become ready.
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
    - { name: metrics, port: 2381, targetPort: metrics }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "skein.metadata" (list . "-read") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
