{{- if .Values.kubeletCredentials.enabled -}}
{{- $audience := .Values.kubeletCredentials.audience | default (regexReplaceAll "^https?://|/$" (include "shoal.publicUrl" .) "") -}}
{{- if not $audience }}{{ fail "kubeletCredentials.enabled needs kubeletCredentials.audience, or a public URL" }}{{ end -}}
{{- $name := printf "%s-%s-kubelet" .Release.Namespace (include "shoal.name" .) -}}
# Lets kubelets request the tokens of their pods' service accounts for this audience (KEP-4412).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name | quote }}
  labels: {{- include "shoal.labels" (list . "kubelet") | nindent 4 }}
rules:
  - apiGroups: [""]
    verbs: [request-serviceaccounts-token-audience]
    resources: [{{ $audience | quote }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name | quote }}
  labels: {{- include "shoal.labels" (list . "kubelet") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name | quote }}
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: system:nodes
{{- end }}
