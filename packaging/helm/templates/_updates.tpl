{{/* What the StatefulSets need of updates.yaml. */}}

{{/* (root): not empty if the release has the policies. With --reuse-values, the value may be missing. */}}
{{- define "highwater.hasAdmissionPolicy" }}
{{- if and (ne (toString .Values.admissionPolicy) "false") (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}true{{ end }}
{{- end }}

{{/* (root, component) */}}
{{- define "highwater.admissionPolicy" }}
{{- printf "highwater.%s.%s.%s-updates" (first .).Release.Namespace (first .).Release.Name (last .) }}
{{- end }}

{{/*
(root, component, replicas, the pod template's checksum): refuses an upgrade that would stop a ready pod while another
one is down, unless the policy will hold it. Helm creates a new policy only after it has changed the StatefulSet.
*/}}
{{- define "highwater.checkUpdate" }}
{{- $root := first . }}
{{- $server := slice . 0 2 }}
{{- $name := include "highwater.name" $server }}
{{- $live := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name }}
{{- $isRolling := dig "spec" "updateStrategy" "type" "" $live | eq "RollingUpdate" }}
{{- $isChanged := dig "metadata" "annotations" "checksum/template" "" $live | ne (last .) }}
{{- $isHeld := and (include "highwater.hasAdmissionPolicy" $root)
    (lookup "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicyBinding" "" (include "highwater.admissionPolicy" $server)) }}

{{- if and $isRolling $isChanged (not $isHeld) }}
  {{- /* The controller starts at the highest index, so it replaces and awaits a pod that has no ready one above it. */}}
  {{- $down := "" }}
  {{- range $index := until (int (min (index . 2) $live.spec.replicas)) }}
    {{- $pod := printf "%s-%d" $name $index }}
    {{- if not (lookup "v1" "Pod" $root.Release.Namespace $pod | include "highwater.isReady") }}
      {{- $down = $pod }}
    {{- else if $down }}
      {{- fail (printf "%s is not ready, and this upgrade would also stop %s: repair it first, or see Updates in docs/kubernetes.md" $down $pod) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* (a pod, or an empty map): not empty if it is ready. */}}
{{- define "highwater.isReady" }}
{{- if not (dig "metadata" "deletionTimestamp" "" .) }}
  {{- range dig "status" "conditions" list . }}
    {{- if and (eq .type "Ready") (eq .status "True") }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}
