{{- if .Values.backup.to }}
{{- $secrets := list . "tls/client" "keys/backup" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "skein.metadata" (list . "-backup") | nindent 2 }}
spec:
  # A target must have only one writer.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "skein.component" (list . "backup") | nindent 6 }}
  template:
    metadata:
      labels: {{ include "skein.podLabels" (list . "backup") }}
      # A cloud adds the service account's role to new pods only.
      annotations: {{ merge (dict "skein/checksum" (toJson .Values.serviceAccount | sha256sum)) (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      serviceAccountName: {{ include "skein.serviceAccount" . | default "default" | quote }}
      containers:
        - name: backup
          command:
            - skein
            - backup
            - {{ print "--to=" .Values.backup.to | quote }}
            - --metrics-addr=0.0.0.0:2382
            {{- range until (int .Values.replicas) }}
            - --endpoints={{ include "skein.scheme" $ }}://{{ include "skein.name" $ }}-{{ . }}.{{ include "skein.domain" $ }}:2379
            {{- end }}
            {{- if .Values.backup.keySecret }}
            - --backup-key-file=keys/backup/key
            {{- end }}
          args: {{ toJson .Values.backup.extraArgs }}
          {{- include "skein.container" . | nindent 10 }}
            # Retention replays backups there, to compare them across a gap.
            - { name: TMPDIR, value: /skein/tmp }
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: metrics, containerPort: 2382 }
          # The pod is ready while the backup is up to date and can be restored.
          readinessProbe:
            httpGet: { path: /health, port: metrics }
            timeoutSeconds: 5
          resources: {{ toJson .Values.backup.resources }}
          volumeMounts:
            # For `skeinutl backup verify --temp-dir tmp`.
            - { name: tmp, mountPath: /skein/tmp }
            {{- include "skein.mounts" $secrets | trim | nindent 12 }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- include "skein.volumes" $secrets | trim | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "skein.metadata" (list . "-backup") | nindent 2 }}
    app.kubernetes.io/component: backup
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "skein.component" (list . "backup") | nindent 4 }}
  ports:
    - { name: metrics, port: 2382, targetPort: metrics }
{{- end }}
