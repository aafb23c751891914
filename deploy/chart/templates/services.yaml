apiVersion: v1
kind: Service
metadata:
  name: {{ include "shoal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector: {{- include "shoal.selector" (list . "node") | nindent 4 }}
  ports:
    - name: {{ include "shoal.scheme" . }}
      appProtocol: {{ include "shoal.scheme" . }}
      port: {{ .Values.service.port }}
      targetPort: registry
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "shoal.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "peers") | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "shoal.selector" (list . "node") | nindent 4 }}
  ports:
    - { name: tcp-peers, port: 5001, protocol: TCP }
    - { name: udp-peers, port: 5001, protocol: UDP }
