{{- /* Rejects values of the chart `nats` that have no effect here. values.schema.json lets them through, so that users can keep them switched off, and
       rejects unknown names. */}}

{{- define "thebes.reject" -}}
{{- $values := .Values -}}
{{- $found := list -}}
{{- $reasons := dict
  "config.profiling" "the server has no profiles of the Go runtime"
  "config.monitor.tls" "the monitoring pages have no TLS"
  "natsBox" "the image contains the command line: kubectl exec POD -c nats -- thebes --help"
  "promExporter" "the server has /metrics itself; use podMonitor.enabled" -}}
{{- range $path, $reason := $reasons -}}
  {{- $value := $values -}}
  {{- range splitList "." $path }}{{ $value = get ($value | default dict) . }}{{ end -}}
  {{- if and $value $value.enabled }}{{ $found = append $found (printf "%s.enabled: %s. Set it to false." $path $reason) }}{{ end -}}
{{- end -}}
{{- if hasKey $values.container.env "GOMEMLIMIT" -}}
  {{- $found = append $found (print "container.env.GOMEMLIMIT: the server reads container.resources.limits.memory by itself. "
    "To set another amount for messages, use config.merge.memory_budget.") -}}
{{- end -}}
{{- if eq $values.container.image.repository "nats" }}{{ $found = append $found "container.image.repository: needs an image of Thebes." }}{{ end -}}
{{- if and ($values.podMonitor | default dict).enabled (not $values.config.monitor.enabled) -}}
  {{- $found = append $found "podMonitor.enabled: needs config.monitor.enabled." -}}
{{- end -}}
{{- $web := include "thebes.web" . | fromJson -}}
{{- with $web.tls }}{{ if and .enabled (not .secretName) }}{{ $found = append $found "config.web.tls.enabled: needs config.web.tls.secretName." }}{{ end }}{{ end -}}
{{- with $values.ingress -}}
  {{- $isServed := and $web $values.service.enabled (dig "web" "enabled" true $values.service.ports) -}}
  {{- if and .enabled (not (and $isServed .hosts)) -}}
    {{- $found = append $found "ingress.enabled: needs ingress.hosts, config.web.enabled, and the service with its port `web`." -}}
  {{- end -}}
{{- end -}}
{{- range $name, $port := include "thebes.morePorts" . | fromJson -}}
  {{- if and $port.tls.enabled (not $port.tls.secretName) -}}
    {{- $found = append $found (printf "config.%s.tls.enabled: needs config.%s.tls.secretName." $name $name) -}}
  {{- end -}}
  {{- if and (eq $name "gateway") $port.tls.enabled (not $values.tlsCA.enabled) -}}
    {{- $found = append $found "config.gateway.tls.enabled: needs tlsCA to verify the other clusters." -}}
  {{- end -}}
  {{- with $port.ingress -}}
    {{- if and .enabled (not (and .hosts $values.service.enabled (dig $name "enabled" true $values.service.ports))) -}}
      {{- $found = append $found "config.websocket.ingress.enabled: needs its hosts, and the service with its port `websocket`." -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range include "thebes.portsWithoutLogin" . | fromJsonArray -}}
  {{- $found = append $found (printf "config.%s.enabled: needs a login, because config.nats.tls verifies only its own port. %s" .
    "Set config.users, or `authorization` or tls.verify for this port, or config.login=anonymous.") -}}
{{- end -}}
{{- range $name := list "streaming" "tiering" "zones" -}}
  {{- if and (get $values.config $name | default dict).enabled (not $values.config.jetstream.enabled) -}}
    {{- $found = append $found (printf "config.%s.enabled: needs config.jetstream.enabled." $name) -}}
  {{- end -}}
{{- end -}}
{{- with include "thebes.tiering" . | fromJson -}}
  {{- if not (and .endpoint .buckets .secretName) -}}
    {{- $found = append $found "config.tiering.enabled: needs config.tiering.endpoint, buckets and secretName." -}}
  {{- end -}}
{{- end -}}
{{- if include "thebes.zoneLabel" . -}}
  {{- if not (include "thebes.clustered" .) }}{{ $found = append $found "config.zones.enabled: needs config.cluster.enabled." }}{{ end -}}
  {{- if and (not $values.config.zones.label) (semverCompare "< 1.35.0-0" .Capabilities.KubeVersion.Version) -}}
    {{- $found = append $found (print "config.zones.enabled: Kubernetes gives a pod the zone of its machine from version 1.35 on. "
      "If something else copies that label to pods, name it in config.zones.label.") -}}
  {{- end -}}
{{- end -}}
{{- with $values.apply -}}
  {{- if and .enabled (eq (empty .file) (empty .configMapName)) -}}
    {{- $found = append $found "apply.enabled: needs either apply.file or apply.configMapName." -}}
  {{- end -}}
  {{- if and .enabled .files .configMapName }}{{ $found = append $found "apply.files: put them into the ConfigMap of apply.configMapName." }}{{ end -}}
  {{- if and .enabled (not (and $values.config.jetstream.enabled $values.service.enabled $values.service.ports.nats.enabled)) -}}
    {{- $found = append $found "apply.enabled: needs config.jetstream.enabled, and the service with its port `nats`." -}}
  {{- end -}}
{{- end -}}
{{- if and ($values.config.resolver | default dict).enabled (not $values.config.jetstream.enabled) -}}
  {{- $found = append $found "config.resolver.enabled: needs config.jetstream.enabled, whose volume also has the accounts." -}}
{{- end -}}
{{- if $values.extraResources }}{{ $found = append $found "extraResources: put them into a chart or manifest of your own." }}{{ end -}}
{{- if contains "\"$tplYaml" (toRawJson $values) -}}
  {{- $found = append $found "$tplYaml, $tplYamlSpread: values are not templates here; write the result." -}}
{{- end -}}
{{- with $values.config -}}
  {{- $size := include "thebes.text" .jetstream.fileStore.pvc.size -}}
  {{- $quantity := "^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$" -}}
  {{- $isQuantity := regexMatch $quantity $size -}}
  {{- if and .jetstream.enabled .jetstream.fileStore.pvc.enabled (not $isQuantity) -}}
    {{- $found = append $found (printf "config.jetstream.fileStore.pvc.size: expected a quantity of Kubernetes such as 10Gi, found %q." $size) -}}
  {{- end -}}
  {{- $journal := (include "thebes.journal" $ | fromJson).pvc -}}
  {{- if and $journal (not .jetstream.fileStore.pvc.enabled) -}}
    {{- $found = append $found "config.jetstream.journal.pvc.enabled: needs config.jetstream.fileStore.pvc.enabled, because a journal cannot be used without its store." -}}
  {{- end -}}
  {{- if and $journal (not (regexMatch $quantity (include "thebes.text" $journal.size))) -}}
    {{- $found = append $found (printf "config.jetstream.journal.pvc.size: expected a quantity of Kubernetes such as 1Gi, found %q." (include "thebes.text" $journal.size)) -}}
  {{- end -}}
  {{- if and .nats.tls.enabled (not .nats.tls.secretName) (not $values.container.merge) (not $values.container.patch) -}}
    {{- $found = append $found "config.nats.tls.enabled: needs config.nats.tls.secretName, a secret with the certificate." -}}
  {{- end -}}
{{- end -}}
{{- if include "thebes.clustered" . -}}
  {{- with $values.config.cluster -}}
    {{- $pods := int (include "thebes.podCount" $) -}}
    {{- if lt $pods 3 }}{{ $found = append $found "config.cluster.replicas: a cluster has at least 3 nodes." }}{{ end -}}
    {{- if gt (int .defaultReplicas) $pods }}{{ $found = append $found "config.cluster.defaultReplicas: each replica needs a pod." }}{{ end -}}
    {{- if or .routeURLs .tls.merge .tls.patch -}}
      {{- $found = append $found "config.cluster.routeURLs, tls.merge, tls.patch: set authorization, routes and tls in config.cluster.merge." -}}
    {{- end -}}
    {{- if and .tls.enabled (not (and .tls.secretName $values.tlsCA.enabled)) -}}
      {{- $found = append $found "config.cluster.tls.enabled: needs config.cluster.tls.secretName, and tlsCA to verify the other nodes." -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if $found }}{{ fail (printf "these values are not supported:\n  %s" (join "\n  " $found)) }}{{ end -}}
{{- end }}
