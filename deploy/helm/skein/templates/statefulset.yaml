{{- $roles := ternary (list "server" "peer" "client") (list) .Values.tls.enabled }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "skein.name" . }}
  labels: {{- include "skein.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "skein.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum, so none may wait for another.
  podManagementPolicy: Parallel
  # A restarted member counts as healthy for its peers after five seconds.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "skein.selector" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      priorityClassName: {{ .Values.priorityClassName | quote }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "skein.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $term }}
          {{- end }}
      containers:
        - name: skein
          command: [node, config/entry.mts, start]
          args: {{ toJson .Values.extraArgs }}
          {{- include "skein.container" . | nindent 10 }}
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # A start verifies the whole database. This allows ten minutes.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /skein/data }
            - { name: config, mountPath: /skein/config }
            - { name: tmp, mountPath: /skein/tmp }
            {{- range $roles }}
            - { name: tls-{{ . }}, mountPath: /skein/tls/{{ . }} }
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "skein.name" . }}
        - name: tmp
          emptyDir: {}
        {{- range $roles }}
        {{- include "skein.tlsVolume" (list $ .) | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
