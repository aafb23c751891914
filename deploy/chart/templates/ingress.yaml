{{- if .Values.ingress.enabled }}
{{- /* A layer is one request. ingress-nginx would refuse it above 1 MiB, buffer it, and end it after 60 s. */}}
{{- $annotations := dict }}
{{- range $key, $value := dict "proxy-body-size" "0" "proxy-request-buffering" "off" "proxy-read-timeout" "900" "proxy-send-timeout" "900" "backend-protocol" (include "shoal.scheme" . | upper) }}
{{- $_ := set $annotations (print "nginx.ingress.kubernetes.io/" $key) $value }}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
  annotations: {{- mergeOverwrite $annotations .Values.ingress.annotations | toYaml | nindent 4 }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- if hasPrefix "https:" (include "shoal.publicUrl" .) }}
  tls:
    - hosts: [{{ .Values.ingress.host | quote }}]
      {{- with .Values.ingress.tlsSecretName }}
      secretName: {{ . }}
      {{- end }}
  {{- end }}
  rules:
    - host: {{ .Values.ingress.host | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "shoal.name" . }}
                port: { number: {{ .Values.service.port }} }
{{- end }}
