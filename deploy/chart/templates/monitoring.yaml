{{- $name := include "shoal.name" . }}
{{- $scheme := include "shoal.scheme" . }}
{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list $ "node" .labels) | nindent 4 }}
spec:
  # The alerts expect the job `shoal`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "shoal.selector" (list $ "node") | nindent 6 }}
  endpoints:
    - port: {{ $scheme }}
      scheme: {{ $scheme }}
      interval: {{ .interval }}
      authorization:
        credentials: { name: {{ include "shoal.secretName" $ }}, key: metrics.key }
      {{- if eq $scheme "https" }}
      {{- $serverName := include "shoal.serviceHost" $ }}
      {{- if and $.Values.tls.issuerRef (not $.Values.tls.serviceNames) }}
      {{- $serverName = include "shoal.certificateNames" $ | splitList " " | first | replace "*" $name }}
      {{- end }}
      tlsConfig: {{- merge (dict) .tlsConfig (dict "serverName" $serverName) | toYaml | nindent 8 }}
      {{- end }}
      # A pod's address changes at each start; its name stays.
      relabelings:
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
{{- end }}
{{- end }}
{{- with .Values.monitoring.alerts }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list $ "node" .labels) | nindent 4 }}
spec: {{- $.Files.Get "files/alerts.yaml" | trim | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list $ "node" .labels) | nindent 4 }}
data:
  shoal.json: | {{- $.Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
{{- end }}
