{{- /* Identity providers. */}}

{{- /* Where the server has its own token, with which it fetches the keys of Kubernetes; empty if config.oidc.kubernetes is off. It is not below /etc,
       because a new token needs no reload. */}}
{{- define "thebes.kubernetesDir" -}}
{{- if ((.Values.config.oidc).kubernetes).enabled }}/var/run/secrets/kubernetes-api{{ end -}}
{{- end }}

{{- define "thebes.kubernetesVolume" -}}
- name: kubernetes-api
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
{{- end }}

{{- /* All providers as JSON. */}}
{{- define "thebes.oidcProviders" -}}
{{- $providers := (.Values.config.oidc).providers | default list -}}
{{- with $dir := include "thebes.kubernetesDir" . -}}
  {{- $values := $.Values.config.oidc.kubernetes -}}
  {{- if not (and $values.issuer $values.roles) -}}
    {{- fail "config.oidc.kubernetes: expected roles, and the issuer that `kubectl get --raw /.well-known/openid-configuration` prints" -}}
  {{- end -}}
  {{- $made := dict "name" "k8s" "issuer" $values.issuer "audience" ($values.audience | default "thebes") "roles" $values.roles
    "jwks_url" "https://kubernetes.default.svc/openid/v1/jwks" "ca_file" (printf "%s/ca.crt" $dir) "token_file" (printf "%s/token" $dir) -}}
  {{- $providers = append $providers (include "thebes.changed" (list (toYaml $made) $values) | fromYaml) -}}
{{- end -}}
{{- toJson $providers -}}
{{- end }}
