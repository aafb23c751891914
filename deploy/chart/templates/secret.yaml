{{- if not .Values.existingSecret }}
{{- $name := include "shoal.name" . }}
{{- $old := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- $key := get $old "cluster.key" | b64dec | trim }}
{{- $key = $key | default (printf "shoal-cluster1.%s.%s.%s" $name (dateInZone "20060102" now "UTC") (randAlphaNum 43)) }}
{{- /* The weaker keys are computed as in proto/src/cluster_key.rs. */}}
{{- $parts := splitList "." $key }}
{{- $edgeKey := printf "shoal-edge1.%s.%s.%s" (index $parts 1) (index $parts 2) (print "shoal edge 1" (last $parts) | sha256sum) }}
{{- /* An edge never leaves its cluster. So the edges of a new one must not find the data of the former on the machines. */}}
{{- $edgeFolder := get $old "edge-folder" | default (randAlphaNum 8 | lower | b64enc) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
  annotations:
    # The volumes outlive `helm uninstall`, and a new password would not fit them.
    helm.sh/resource-policy: keep
data:
  cluster.key: {{ get $old "cluster.key" | default (b64enc $key) }}
  edge.key: {{ b64enc $edgeKey }}
  edge-folder: {{ $edgeFolder }}
  metrics.key: {{ print "shoal metrics 1" (last $parts) | sha256sum | b64enc }}
  root-password: {{ get $old "root-password" | default (randAlphaNum 32 | b64enc) }}
{{- if and .Values.edge.enabled (ne (include "shoal.edgeNamespace" .) .Release.Namespace) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ include "shoal.edgeNamespace" . | quote }}
  labels: {{- include "shoal.labels" (list . "edge") | nindent 4 }}
data:
  edge.key: {{ b64enc $edgeKey }}
  edge-folder: {{ $edgeFolder }}
{{- end }}
{{- end }}
