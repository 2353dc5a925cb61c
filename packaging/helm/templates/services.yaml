{{- include "highwater.completeValues" . }}
{{- $families := include "highwater.ipFamilyPolicy" . }}
{{- range include "highwater.servers" . | fromJsonArray }}
{{- $server := list $ . }}
---
apiVersion: v1
kind: Service
{{ include "highwater.metadata" (append $server (include "highwater.name" $server)) }}
spec:
  ipFamilyPolicy: {{ $families }}
  selector: {{- include "highwater.labels" $server | nindent 4 }}
  ports:
    {{- if eq . "broker" }}
    - {name: kafka, port: 9092}
    {{- else if eq . "sql" }}
    - {name: postgres, port: 5433}
    {{- end }}
    {{- if or (ne . "broker") $.Values.http.enabled }}
    - {name: http, port: {{ include "highwater.httpPort" $server }}, appProtocol: {{ include "highwater.scheme" $ }}}
    {{- end }}
{{- if ne . "connect" }}
---
apiVersion: v1
kind: Service
{{ include "highwater.metadata" (append $server (include "highwater.headlessService" $server)) }}
spec:
  clusterIP: None
  ipFamilyPolicy: {{ $families }}
  # The pods must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "highwater.labels" $server | nindent 4 }}
  ports:
    {{- if eq . "broker" }}
    - {name: kafka, port: 9092}
    - {name: nodes, port: 9093}
    - {name: metrics, port: 9404}
    {{- else }}
    - {name: servers, port: 8088}
    {{- end }}
{{- end }}
{{- end }}
