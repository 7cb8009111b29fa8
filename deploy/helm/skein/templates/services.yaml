apiVersion: v1
kind: Service
metadata:
  name: {{ include "skein.name" . }}
  labels: {{- include "skein.labels" . | nindent 4 }}
spec:
  selector: {{- include "skein.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "skein.name" . }}-peers
  labels: {{- include "skein.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {{- include "skein.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
    - { name: metrics, port: 2381, targetPort: metrics }
