{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "shoal.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # From anywhere: port 5001 checks keys itself, and edges have the machines' addresses, which no selector matches.
    - ports:
        - { port: 5000, protocol: TCP }
        - { port: 5001, protocol: TCP }
        - { port: 5001, protocol: UDP }
{{- end }}
