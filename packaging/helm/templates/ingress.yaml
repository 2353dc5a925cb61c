{{- include "highwater.completeValues" . }}
{{- $ingress := .Values.ingress }}
{{- if $ingress.enabled }}
{{- $annotations := dict "nginx.ingress.kubernetes.io/backend-protocol" (include "highwater.scheme" . | upper) }}
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "highwater.metadata" (list . "broker" .Release.Name) }}
  annotations: {{ mergeOverwrite $annotations ($ingress.annotations | default dict) | toJson }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - secretName: {{ quote . }}
      hosts: {{ values $ingress.hosts | compact | sortAlpha | toJson }}
  {{- end }}
  rules:
    {{- range $component, $host := $ingress.hosts }}
    {{- if $host }}
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ include "highwater.name" (list $ $component) | quote }}, port: {name: http}}
    {{- end }}
    {{- end }}
{{- end }}
