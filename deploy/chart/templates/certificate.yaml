{{- if .Values.tls.issuerRef }}
{{- $spec := dict "secretName" (include "shoal.tlsSecretName" .) "issuerRef" .Values.tls.issuerRef }}
{{- range include "shoal.certificateNames" . | splitList " " | compact }}
{{- $field := ternary "ipAddresses" "dnsNames" (regexMatch "^[0-9.]+$|:" .) }}
{{- $_ := set $spec $field (append (get $spec $field | default list) .) }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
