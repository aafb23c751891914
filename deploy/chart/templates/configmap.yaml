{{- $name := include "shoal.name" . }}
{{- $peers := list }}
{{- range until (min 5 .Values.replicas | int) }}
{{- $peers = append $peers (printf "%s-%d.%s:5001" $name . (include "shoal.peersHost" $)) }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
data:
  shoal.toml: |
    peers = {{ join "," $peers | quote }}
    {{- include "shoal.settings" . | nindent 4 }}
