{{- define "highwater.labels" -}}
app.kubernetes.io/name: highwater
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "highwater.domain" -}}
{{ .Release.Name }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "highwater.bootstrap" -}}
{{- $nodes := list }}
{{- range until (int (min 3 .Values.replicas)) }}
{{- $nodes = append $nodes (printf "%s-%d.%s:9093" $.Release.Name . (include "highwater.domain" $)) }}
{{- end }}
{{- join "," $nodes }}
{{- end }}

{{- define "highwater.hosts" -}}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $own := printf "$(POD).%s" (include "highwater.domain" .) }}
{{- $names := list .Release.Name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) $own }}
{{- concat $names .Values.http.allowedHosts | join "," }}
{{- end }}
