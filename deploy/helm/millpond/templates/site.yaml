{{- if .Values.site.enabled }}
{{- $name := printf "%s-site" .Release.Name }}
{{- include "millpond.nodes" (dict "root" . "name" $name "role" "edge" "nodes" (int .Values.site.nodes) "of" .Values.site) }}
{{- end }}
