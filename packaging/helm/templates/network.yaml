apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-brokers
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The brokers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "highwater.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: nodes, port: 9093}
    - {name: metrics, port: 9404}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  selector: {{- include "highwater.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    {{- if .Values.http.enabled }}
    - {name: http, port: 8081}
    {{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "highwater.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "highwater.labels" . | nindent 14 }}
      ports: [{port: 9093}]
    - from: {{ toJson .Values.networkPolicy.clients }}
      ports: [{port: 9092}, {port: 8081}, {port: 9404}]
{{- end }}
