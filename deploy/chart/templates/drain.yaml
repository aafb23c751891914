{{- /* A pod is not told whether it stops for good, so nodes that go are drained before the StatefulSet shrinks. They are
       removed only afterwards: a removed node fails the requests that the Service still sends to it. */}}
{{- $name := include "shoal.name" . }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $from := dig "spec" "replicas" 0 $running | int }}
{{- $to := int .Values.replicas }}
{{- if lt $to $from }}
{{- range $job, $hook := dict "drain" "pre-upgrade" "remove" "post-upgrade" }}
{{- /* The same upgrade may turn TLS on or off, so afterwards nodes may have either scheme. */}}
{{- $schemes := list (include "shoal.scheme" $) (lower (first $running.spec.template.spec.containers).livenessProbe.httpGet.scheme) }}
{{- $urls := list }}
{{- range $scheme := ternary (rest $schemes) (uniq $schemes) (eq $job "drain") }}
{{- range until $to }}
{{- $urls = append $urls (printf "%s://%s-%d.%s:5000" $scheme $name . (include "shoal.peersHost" $)) }}
{{- end }}
{{- end }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $job }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . $job) | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  # A day to read the log of a job that failed.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "shoal.labels" (list . $job .Values.podLabels) | nindent 8 }}
    spec:
      {{- include "shoal.pod" (list . .Values) | nindent 6 }}
      restartPolicy: Never
      # The script ignores SIGTERM, and may be ended at any step.
      terminationGracePeriodSeconds: 1
      containers:
        - name: {{ $job }}
          {{- include "shoal.image" . | nindent 10 }}
          command:
            - /bin/sh
            - -ec
            - |
              # A name has no id if its node is removed already, and two if it lost a volume.
              nodes=$(shoal node list)
              ids=$(for name; do echo "$nodes" | sed -n "s/ .* ${name} *\$//p"; done)
              wait_for() { until [ "$(shoal status | sed -En "/^$1 .*($2)/p")" ]; do sleep 1; done; }
              {{- if eq $job "drain" }}
              # All at once, so that no copy moves to a node that goes next.
              for id in $ids; do shoal node drain "$id" >/dev/null; done
              for id in $ids; do
                shoal node drain --wait "$id" >/dev/null
                # Voters that stop together could take the majority with them.
                wait_for "$id" ' learner | outside '
                echo "$id is drained"
              done
              {{- else }}
              for id in $ids; do
                wait_for "$id" 'no answer'
                shoal node remove --drain --yes "$id"
              done
              {{- end }}
            - {{ $job }}
          args:
            {{- range untilStep $to $from 1 }}
            - {{ $name }}-{{ . }}
            {{- end }}
          env:
            - { name: SHOAL_CLUSTER_KEY_FILE, value: /etc/shoal/keys/cluster.key }
            - { name: SHOAL_URL, value: {{ join "," $urls | quote }} }
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 128Mi }
          securityContext: {{- include "shoal.restricted" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: keys, mountPath: /etc/shoal/keys, readOnly: true }
      volumes:
        - name: keys
          secret:
            secretName: {{ include "shoal.secretName" . }}
            items:
              - { key: cluster.key, path: cluster.key }
{{- end }}
{{- end }}
{{- end }}
