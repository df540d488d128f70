{{- /* The user `admin`, whom a release gets if its values have no login. admin-secret.yaml generates the password. */}}

{{- /* Not empty if the chart adds that user. */}}
{{- define "thebes.hasAdmin" -}}
{{- $isAnonymous := or (eq (.Values.config.login | default "") "anonymous") (include "thebes.configGiven" . | fromYaml).no_auth_user -}}
{{- if not (or $isAnonymous (include "thebes.hasOwnLogin" .)) }}true{{ end -}}
{{- end }}

{{- /* What the configuration gains. Only the system account may remove a node or finish an upgrade, so it gets a user with the same password, unless
       the values have accounts. Gets the configuration. */}}
{{- define "thebes.adminUsers" -}}
{{- if contains `"user":"admin"` (toJson .accounts) -}}
  {{- fail "config.merge.accounts: only the system account has users, so the chart adds the user admin. Rename yours, or add users of your own." -}}
{{- end -}}
authorization:
  users: [{user: admin, password: << $THEBES_ADMIN_PASSWORD >>}]
{{- if not (or .accounts .system_account .system) }}
accounts:
  $SYS:
    users: [{user: system, password: << $THEBES_ADMIN_PASSWORD >>}]
{{- end }}
{{- end }}

{{- define "thebes.adminSecretName" -}}
{{ include "thebes.objectName" (list . (.Values.adminSecret | default dict) "-admin") }}
{{- end }}

{{- /* The label of pods that have that user. Its absence identifies an earlier revision without it. */}}
{{- define "thebes.adminLabel" }}thebes-admin{{ end }}

{{- /* The variables with which the command line logs in, in the form of container.env. */}}
{{- define "thebes.adminEnv" -}}
THEBES_USER: admin
THEBES_PASSWORD:
  valueFrom:
    secretKeyRef: {name: {{ include "thebes.adminSecretName" . | quote }}, key: password}
{{- end }}

{{- define "thebes.loginQuestion" -}}
These values have no users, and a new login would lock out the clients of this release. Choose with a value:
  config.login=admin      generates a password for the user admin, in the secret {{ include "thebes.adminSecretName" . }}
  config.login=anonymous  adds no user: without users of your own, every client may do everything
{{- end }}

{{- /* Stops an upgrade that would add the user unasked. Where `lookup` returns nothing, the Job of admin-secret.yaml does that. */}}
{{- define "thebes.requireLoginChoice" -}}
{{- if and (not .Values.config.login) (include "thebes.hasAdmin" .) -}}
  {{- $name := include "thebes.objectName" (list . .Values.statefulSet "") -}}
  {{- with lookup "apps/v1" "StatefulSet" (.Values.namespaceOverride | default .Release.Namespace) $name -}}
    {{- if not (hasKey .spec.template.metadata.labels (include "thebes.adminLabel" $)) }}{{ fail (include "thebes.loginQuestion" $) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* Not empty if the values require a login at the port for clients. */}}
{{- define "thebes.hasOwnLogin" -}}
{{- $config := include "thebes.configGiven" . | fromYaml -}}
{{- include "thebes.hasUsers" $config -}}
{{- if not $config.allow_non_tls }}{{ include "thebes.verifiesCertificates" $config }}{{ end -}}
{{- end }}

{{- /* Gets the configuration, or the map of a port in it. */}}
{{- define "thebes.verifiesCertificates" -}}
{{- if kindIs "map" .tls }}{{ if or .tls.verify .tls.verify_and_map }}true{{ end }}{{ end -}}
{{- end }}

{{- /* Not empty if clients need credentials. A file that is included where users belong is assumed to have some. Gets the configuration, or the map of
       a port in it. */}}
{{- define "thebes.hasUsers" -}}
{{- $config := . -}}
{{- $places := list $config.authorization -}}
{{- if kindIs "map" $config.accounts -}}
  {{- $system := $config.system_account | default $config.system | default "$SYS" | toString -}}
  {{- $places = concat $places (list $config.accounts) (omit $config.accounts $system | values) -}}
{{- end -}}
{{- if not $config.no_auth_user -}}
  {{- range $key, $value := $config -}}
    {{- if and $value (regexMatch "(?i)^(oidc|operators?|trusted(_keys)?|.*(user|auth|account|operator).*[$]include)$" $key) }}true{{ end -}}
  {{- end -}}
  {{- range $places -}}
    {{- if kindIs "string" . }}true{{ end -}}
    {{- if kindIs "map" . -}}
      {{- range $key, $value := . -}}
        {{- if and $value (regexMatch "(?i)^(users|pass|password|token|nkey|auth_callout|.*[$]include)$" $key) }}true{{ end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* The ports that admit everybody although the port for clients requires a certificate, as JSON. Users would apply to all ports. */}}
{{- define "thebes.portsWithoutLogin" -}}
{{- $config := include "thebes.configGiven" . | fromYaml -}}
{{- $open := list -}}
{{- $isAnonymous := or (eq (.Values.config.login | default "") "anonymous") $config.no_auth_user -}}
{{- if not (or $isAnonymous (include "thebes.hasAdmin" .) (include "thebes.hasUsers" $config)) -}}
  {{- range $name, $values := include "thebes.morePorts" . | fromJson -}}
    {{- $port := get $config $name | default dict -}}
    {{- $verifies := or (include "thebes.verifiesCertificates" $port) (and (eq $name "gateway") $port.tls) -}}
    {{- if not (or $verifies (include "thebes.hasUsers" $port)) }}{{ $open = append $open $name }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- toJson $open -}}
{{- end }}
