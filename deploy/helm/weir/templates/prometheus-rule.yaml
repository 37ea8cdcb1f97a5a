{{- if .Values.prometheusRule.enabled -}}
{{- $alerts := .Files.Get "alerts.yaml" | fromYaml -}}
{{- with $runbook := .Values.prometheusRule.runbookUrl -}}
{{- range $alerts.groups }}{{ range .rules -}}
{{- $_ := set .annotations "runbook_url" (replace "docs/operating/runbook.md" $runbook .annotations.runbook_url) -}}
{{- end }}{{ end -}}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "weir.metadata" (dict "root" $ "component" "alerts") | nindent 2 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
