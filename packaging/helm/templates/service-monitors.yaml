{{- include "highwater.completeValues" . }}
{{- if .Values.serviceMonitor.enabled }}
{{- range include "highwater.servers" . | fromJsonArray }}
{{- $server := list $ . }}
{{- /* With security of the operator's own, the chart has no credentials for Connect and SQL. */}}
{{- if or (eq . "broker") $.Values.security.enabled (eq $.Values.clientProtocol "PLAINTEXT") }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "highwater.name" $server | quote }}
  labels: {{ mergeOverwrite (include "highwater.labels" $server | fromYaml) ($.Values.serviceMonitor.labels | default dict) | toJson }}
spec:
  selector:
    matchLabels: {{- include "highwater.labels" $server | nindent 6 }}
  endpoints:
    # Only one of the selected Services has a port of this name, so each pod is scraped once.
    - port: {{ eq . "broker" | ternary "metrics" "http" }}
      path: /metrics
      interval: {{ $.Values.serviceMonitor.interval }}
      {{- if and (ne . "broker") $.Values.security.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ include "highwater.host" $server }}
        ca:
          secret: {name: {{ include "highwater.tlsSecret" $server | quote }}, key: ca.crt}
      basicAuth:
        username: {name: {{ $.Release.Name }}-metrics-user, key: name}
        password: {name: {{ include "highwater.passwordsSecret" $ | quote }}, key: metrics}
      {{- end }}
{{- end }}
{{- end }}
{{- if .Values.security.enabled }}
---
# A monitor takes a user's name only from a Secret.
apiVersion: v1
kind: Secret
{{ include "highwater.metadata" (list . "broker" (print .Release.Name "-metrics-user")) }}
data:
  name: {{ print .Release.Name "-metrics" | b64enc }}
{{- end }}
{{- end }}
