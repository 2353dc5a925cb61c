{{- include "highwater.completeValues" . }}
apiVersion: v1
kind: ConfigMap
{{ include "highwater.metadata" (list . "broker" (print .Release.Name "-scripts")) }}
data:
  {{- range list "configure.sh" "create-users.sh" }}
  {{- /* A checkout on Windows may have CRLF. */}}
  {{ . }}: | {{- $.Files.Get (print "files/" .) | replace "\r" "" | nindent 4 }}
  {{- end }}
{{- range include "highwater.servers" . | fromJsonArray }}
---
# A Secret, since any key of `config` may hold one.
apiVersion: v1
kind: Secret
{{ include "highwater.metadata" (list $ . (printf "%s-%s-properties" $.Release.Name .)) }}
data:
  server.properties: {{ include "highwater.serverProperties" (list $ .) | b64enc }}
  {{- if and (eq . "broker") $.Values.security.enabled }}
  client.properties: {{ include "highwater.keys.client" $ | fromYaml | include "highwater.properties" | b64enc }}
  {{- end }}
{{- end }}
