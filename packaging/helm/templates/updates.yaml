{{- /*
Keeps an update from stopping a ready pod of a StatefulSet while another one is down.

With podManagementPolicy Parallel, the controller waits only for pods with a higher index, and it deletes pods without
consulting their disruption budget. OrderedReady is no remedy: no broker is ready before it has reached the others.
The policy therefore applies the budget's status to the controller's deletions, which the controller retries.
*/}}
{{- include "highwater.completeValues" . }}
{{- if include "highwater.hasAdmissionPolicy" . }}
{{- range without (include "highwater.servers" . | fromJsonArray) "connect" }}
{{- $server := list $ . }}
{{- $name := include "highwater.admissionPolicy" $server }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
{{ include "highwater.metadata" (append $server $name) }}
  # An API server stops watching a kind of parameters for good when its last binding is deleted (kubernetes#130887).
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: policy/v1, kind: PodDisruptionBudget}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}}
    objectSelector:
      matchLabels: {{- include "highwater.labels" $server | nindent 8 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
  matchConditions:
    # The policy outlives the revisions that want it.
    - name: is-enabled
      expression: has(params.metadata.annotations) && 'highwater/replicas' in params.metadata.annotations
    # Without service accounts, all controllers share one user. kubectl and the garbage collector set a propagation policy.
    - name: is-from-the-controller
      expression: >-
        request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller' ||
        (request.userInfo.username == 'system:kube-controller-manager' || !request.userInfo.username.startsWith('system:')) &&
        !has(request.options.propagationPolicy)
    - name: is-ready
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && has(oldObject.status.conditions) &&
        oldObject.status.conditions.exists(condition, condition.type == 'Ready' && condition.status == 'True')
    # The budget's status has a new number of replicas only after a pod has changed.
    - name: is-not-scaled-down
      expression: >-
        [int(params.metadata.annotations['highwater/replicas']), int(params.status.expectedPods)].all(replicas,
        int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < replicas)
  validations:
    - expression: params.status.currentHealthy == params.status.expectedPods
      reason: Forbidden
      message: the update waits until all pods are ready. If a pod needs the update to become ready, delete that pod
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
{{ include "highwater.metadata" (append $server $name) }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef:
    name: {{ include "highwater.name" $server | quote }}
    namespace: {{ quote $.Release.Namespace }}
    parameterNotFoundAction: Allow
{{- end }}
{{- end }}
