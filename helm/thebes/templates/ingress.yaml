{{- define "thebes.ingress" -}}
{{- $ingress := .Values.ingress -}}
{{- $metadata := include "thebes.metadata" (list . (include "thebes.objectName" (list . $ingress ""))) | fromYaml -}}
{{- with $ingress.annotations }}{{ $_ := set $metadata.metadata "annotations" . }}{{ end -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ toYaml $metadata }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with $ingress.tlsSecretName }}
  tls:
    - secretName: {{ . | quote }}
      hosts: {{ toJson $ingress.hosts }}
  {{- end }}
  rules:
    {{- range $ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: {{ $ingress.path | default "/" | quote }}
            pathType: Prefix
            backend:
              service:
                name: {{ include "thebes.objectName" (list $ $.Values.service "") | quote }}
                port:
                  name: web
    {{- end }}
{{- end }}

{{- if (.Values.ingress | default dict).enabled }}
{{- include "thebes.changed" (list (include "thebes.ingress" .) .Values.ingress) }}
{{- end }}
