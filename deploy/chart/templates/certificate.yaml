{{- if .Values.tls.issuerRef }}
{{- $names := concat (include "shoal.publicHosts" . | splitList " ") .Values.tls.names }}
{{- if .Values.tls.serviceNames }}
{{- $names = concat $names (include "shoal.serviceNames" . | splitList " ") }}
{{- end }}
{{- $spec := dict "secretName" (include "shoal.tlsSecretName" .) "issuerRef" .Values.tls.issuerRef }}
{{- range $names | compact | uniq }}
{{- $field := ternary "ipAddresses" "dnsNames" (regexMatch "^[0-9.]+$|:" .) }}
{{- $_ := set $spec $field (append (get $spec $field | default list) .) }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
