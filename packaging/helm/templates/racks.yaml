{{- include "highwater.completeValues" . }}
{{- if .Values.racks.enabled }}
{{- $role := printf "highwater.%s.%s.racks" .Release.Namespace .Release.Name }}
# Only the brokers' init container gets this account's token, to read the labels of its node.
apiVersion: v1
kind: ServiceAccount
{{ include "highwater.metadata" (list . "broker" (print .Release.Name "-brokers")) }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ include "highwater.metadata" (list . "broker" $role) }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ include "highwater.metadata" (list . "broker" $role) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-brokers, namespace: {{ quote .Release.Namespace }}}
  {{- with .Values.tieredStorage.serviceAccountName }}
  - {kind: ServiceAccount, name: {{ quote . }}, namespace: {{ quote $.Release.Namespace }}}
  {{- end }}
{{- end }}
