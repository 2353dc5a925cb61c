{{- include "highwater.completeValues" . }}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- $isNodePort := eq $external.type "NodePort" }}
{{- $families := include "highwater.ipFamilyPolicy" . }}
{{- range $id := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
{{ include "highwater.metadata" (list $ "broker" (printf "%s-external-%d" $.Release.Name $id)) }}
  annotations: {{ $external.annotations | default dict | toJson | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  ipFamilyPolicy: {{ $families }}
  # Local keeps the client's address, but a node port then works only on the broker's own node.
  externalTrafficPolicy: {{ if and $isNodePort $external.host }}Cluster{{ else }}Local{{ end }}
  # A broker may lead partitions before all its replicas have caught up.
  publishNotReadyAddresses: true
  {{- if and $external.sourceRanges (not $isNodePort) }}
  loadBalancerSourceRanges: {{ toJson $external.sourceRanges }}
  {{- end }}
  selector:
    {{- include "highwater.labels" (list $ "broker") | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $id }}
  ports:
    - name: external
      port: 9094
      {{- if $isNodePort }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
