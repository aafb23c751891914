{{- if .Values.httpRoute.enabled -}}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
  {{- with .Values.httpRoute.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs: {{- toYaml .Values.httpRoute.parentRefs | nindent 4 }}
  hostnames: [{{ .Values.httpRoute.host | quote }}]
  rules:
    - matches:
        - path: { type: PathPrefix, value: / }
      # No limit: a layer is one request, and Envoy would end it after 15 s.
      timeouts: { request: 0s }
      backendRefs:
        - { group: "", kind: Service, name: {{ include "shoal.name" . }}, port: {{ .Values.service.port }}, weight: 1 }
{{- end }}
