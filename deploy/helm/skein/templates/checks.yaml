{{- /* Refuses values that do not fit each other, or the installed release. It renders nothing. */}}
{{- $name := include "skein.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]*[a-z0-9])?$" $name) }}
  {{- fail (printf "%s cannot be a host name. Set fullnameOverride to a name that begins with a letter and has no dots" $name) }}
{{- end }}

{{- $isSubchart := contains "/charts/" .Template.BasePath }}
{{- $isAdded := and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace "" | dig "items" list }}
  {{- $labels := .metadata.labels | default dict }}
  {{- $chart := dig "annotations" "skein/chart" "" .metadata }}
  {{- $isOwn := and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq $chart (dir $.Template.BasePath)) }}
  {{- if and (eq .metadata.name $name) (not (hasKey $labels "skein/cluster")) }}
    {{- fail (printf "the StatefulSet %s belongs to another chart. Install this chart under another name, and move the data as the guide \"Run on Kubernetes\" shows" $name) }}
  {{- else if and $isOwn (ne .metadata.name $name) }}
    {{- fail (printf "the name cannot be changed from %s to %s, because the pods would get new, empty volumes. Set fullnameOverride=%s" .metadata.name $name .metadata.name) }}
  {{- else if and $isOwn (ne (get $labels "app.kubernetes.io/name") (include "skein.app" $)) }}
    {{- fail (printf "nameOverride cannot be changed from %s, because selectors have it" (get $labels "app.kubernetes.io/name")) }}
  {{- end }}
  {{- /* Helm deletes what the new chart lacks. A subchart cannot see what its parent keeps. */}}
  {{- $isOfRelease := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
  {{- $isOfRelease = and $isOfRelease (ne (get $labels "skein/cluster") $name) }}
  {{- $isStore := or (hasKey $labels "skein/cluster") (contains "etcd" .metadata.name) (contains "2379" (toJson .spec.template)) }}
  {{- if and $isAdded $isOfRelease (not $isSubchart) }}
    {{- fail (printf "this upgrade would delete the StatefulSet %s of another chart, and start an empty cluster. Install this chart as another release, and move the data as the guide \"Run on Kubernetes\" shows" .metadata.name) }}
  {{- else if and $isAdded $isOfRelease $isStore $.Values.bootstrap }}
    {{- fail (printf "this upgrade would start the empty cluster %s, and the release has the store %s. To replace that store, keep its chart and its alias until you have moved the data. To add a cluster beside it, upgrade once with %s.bootstrap=false, and then with true" $name .metadata.name $.Chart.Name) }}
  {{- end }}
{{- end }}

{{- $wanted := include "skein.fixed" . | fromYaml }}
{{- range $key, $was := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "fixed.yaml" "" | fromYaml }}
  {{- $now := get $wanted $key }}
  {{- if and (ne $was $now) (not (and (eq $key "auth.enabled") $now)) }}
    {{- fail (printf "%s cannot be changed from %v to %v. Keep the value, or install another release and restore a backup there. If the volumes are from an installation with the new value, uninstall and install again, which keeps the claims" $key $was $now) }}
  {{- end }}
{{- end }}
{{- range $set := empty .Values.readReplicas | ternary (list $name) (list $name (include "skein.readName" .)) }}
  {{- range $key, $was := lookup "apps/v1" "StatefulSet" $.Release.Namespace $set | dig "metadata" "annotations" "skein/storage" "{}" | fromJson }}
    {{- if ne $was (get (include "skein.storage" $ | fromYaml) $key) }}
      {{- fail (printf "storage.%s cannot be changed from %q, because the claims would stay as they are. Change the claims, run `kubectl delete statefulset %s --cascade=orphan`, and upgrade again" $key $was $set) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values }}
  {{- $own := compact (list .tls.serverSecret .tls.peerSecret .tls.clientSecret) }}
  {{- if not (has (len $own) (list 0 3)) }}
    {{- fail "set all of tls.serverSecret, tls.peerSecret and tls.clientSecret, or none" }}
  {{- else if and $own (has .tls.peerSecret (list .tls.serverSecret .tls.clientSecret)) .auth.enabled }}
    {{- fail "tls.peerSecret needs a CA of its own, or any user could act as a member and bypass authentication" }}
  {{- else if and $own .tls.certManager.enabled }}
    {{- fail "set either tls.certManager.enabled or the names of your own Secrets" }}
  {{- else if and (or $own .tls.certManager.enabled) (not .tls.enabled) }}
    {{- fail "certificates need tls.enabled" }}
  {{- else if and .tls.certManager.issuerRef (not .tls.certManager.enabled) }}
    {{- fail "tls.certManager.issuerRef needs tls.certManager.enabled" }}
  {{- else if and (or .auth.users .auth.rootPasswordSecret) (not .auth.enabled) }}
    {{- fail "auth.users and auth.rootPasswordSecret need auth.enabled" }}
  {{- else if and .auth.enabled (not .tls.enabled) (not .auth.rootPasswordSecret) }}
    {{- fail "without TLS, auth.enabled needs auth.rootPasswordSecret" }}
  {{- else if and .auth.enabled (not .tls.enabled) (not .networkPolicy.enabled) }}
    {{- fail "without TLS, auth.enabled needs networkPolicy.enabled, or any pod could bypass authentication at the peer port. Name clients of other namespaces in networkPolicy.clientsFrom" }}
  {{- else if and .encryption.keySecret .backup.to (not .backup.keySecret) (not (contains "--backup-key-" (toJson .backup.extraArgs))) }}
    {{- fail "with encryption.keySecret, set backup.keySecret too, or the backups would not be encrypted" }}
  {{- end }}
  {{- if regexMatch ":[^/]*$" .image.repository }}
    {{- fail "image.repository must not have a tag; put that in image.tag" }}
  {{- else if and .podSecurityContext .podSecurityContext.runAsNonRoot (eq (toString .podSecurityContext.runAsUser) "0") }}
    {{- fail "to run as the user 0, set podSecurityContext.runAsNonRoot to false" }}
  {{- else if not (or (.podSecurityContext | default dict).runAsNonRoot (hasKey (.podSecurityContext | default dict) "runAsUser")) }}
    {{- fail "the image's user is root: set podSecurityContext.runAsUser or podSecurityContext.runAsNonRoot" }}
  {{- else if and .volumePermissions.enabled (not .podSecurityContext.runAsUser) }}
    {{- fail "volumePermissions.enabled needs podSecurityContext.runAsUser, the new owner of the volume" }}
  {{- else if and .storage.existingClaim (gt (int .replicas) 1) }}
    {{- fail (printf "members cannot share storage.existingClaim. Set replicas=1, or name your claims data-%s-0, data-%s-1 and so on" $name $name) }}
  {{- else if and (.serviceAccount).name (.serviceAccount).annotations }}
    {{- fail "the chart does not change your own service account. Annotate it yourself, or remove serviceAccount.name" }}
  {{- else if and .service.nodePort (eq .service.type "ClusterIP") }}
    {{- fail "service.nodePort needs the service.type NodePort or LoadBalancer" }}
  {{- end }}
  {{- range concat (.rejoin | default list) (.paused | default list) }}
    {{- if not (regexMatch (printf "^(%s|%s)-[0-9]+$" $name (include "skein.readName" $)) .) }}
      {{- fail (printf "rejoin or paused: %s is not the name of a pod, such as %s-1" . $name) }}
    {{- end }}
  {{- end }}
  {{- $names := list "root" }}
  {{- range .auth.users }}
    {{- if has .name $names }}
      {{- fail (print "auth.users: there is already a user " .name) }}
    {{- else if not (or $.Values.tls.enabled .passwordSecret) }}
      {{- fail (print "without TLS, the user " .name " needs a passwordSecret") }}
    {{- end }}
    {{- $names = append $names .name }}
  {{- end }}
  {{- $logins := list "" }}
  {{- range .auth.users }}{{ if .passwordSecret }}{{ $logins = append $logins .name }}{{ end }}{{ end }}
  {{- if not (has (.consul.dnsUser | default "") $logins) }}
    {{- fail "consul.dnsUser must be one of auth.users, with a passwordSecret" }}
  {{- else if and .zookeeper.enabled .auth.enabled (not .zookeeper.usersSecret) }}
    {{- fail "with auth.enabled, set zookeeper.usersSecret: ZooKeeper's clients cannot log in as auth.users" }}
  {{- end }}

  {{- $owned := "^--?(name|(data|wal)-dir|config-file|rejoin|force-new-cluster|shards|shard-replicas|initial-cluster[a-z-]*|initial-advertise-peer-urls)(=|$)" }}
  {{- range .extraArgs }}
    {{- if regexMatch $owned . }}
      {{- fail (print "extraArgs: remove " . ", because the chart manages the members' identity and data") }}
    {{- else if regexMatch "^--?encryption-key-" . }}
      {{- fail "extraArgs: a restore needs the key too, so set encryption.keySecret, or ETCD_ENCRYPTION_KEY_COMMAND in extraEnv" }}
    {{- else if regexMatch "^--?quota-prefix-percent(=|$)" . }}
      {{- fail (print "extraArgs: remove " . ", and set quotaPrefixPercent") }}
    {{- end }}
  {{- end }}
  {{- range .extraEnv }}
    {{- if regexMatch $owned (.name | replace "ETCD_" "--" | replace "_" "-" | lower) }}
      {{- fail (print "extraEnv: remove " .name ", because the chart manages the members' identity and data") }}
    {{- else if eq .name "ETCD_QUOTA_PREFIX_PERCENT" }}
      {{- fail (print "extraEnv: remove " .name ", and set quotaPrefixPercent") }}
    {{- else if hasPrefix "ETCD_ROOT_PASSWORD" .name }}
      {{- fail (print "extraEnv: " .name " has no effect here; set auth.enabled and auth.rootPasswordSecret") }}
    {{- end }}
  {{- end }}
  {{- if .readReplicas }}
    {{- if .shards }}
      {{- fail "readReplicas cannot be used with shards, because a sharded cluster would move shards to them. Raise replicas instead" }}
    {{- end }}
    {{- $flags := .extraArgs | default list }}
    {{- range .extraEnv }}
      {{- if hasPrefix "ETCD_" .name }}{{ $flags = append $flags (.name | replace "ETCD_" "--" | replace "_" "-" | lower) }}{{ end }}
    {{- end }}
    {{- range $flags }}
      {{- if regexMatch "^--?(max-learners|learner-reads|learner-auto-promote)(=|$)" . }}
        {{- fail (printf "with readReplicas, remove %s from extraArgs or extraEnv, because the chart manages the learners" .) }}
      {{- else if regexMatch "^--?(standby-of|federation-|witness-)" . }}
        {{- fail (printf "readReplicas cannot be used with %s, because a federation with learners that serve reads is not tested" .) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $hasTarget := or (not .backup.to) (hasPrefix "s3://" .backup.to) }}
  {{- range .extraVolumeMounts }}
    {{- $dir := print (clean .mountPath) "/" }}
    {{- if hasPrefix "/skein/data/" $dir }}
      {{- fail (print "extraVolumeMounts: " .mountPath " would hide the member's data") }}
    {{- end }}
    {{- $hasTarget = or $hasTarget (hasPrefix $dir (print $.Values.backup.to "/")) }}
  {{- end }}
  {{- if not $hasTarget }}
    {{- fail "backup.to must be s3://BUCKET/PREFIX, or a directory in one of extraVolumeMounts" }}
  {{- end }}
{{- end }}

{{- /* With access to the cluster, even an empty list has fields. */}}
{{- $isOffline := empty (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}
{{- with .Values.tls }}
  {{- if and $isOffline .enabled (not (or .serverSecret .certManager.enabled .renderOnce)) }}
    {{- fail "Helm cannot read the cluster, so each run would generate new CAs and lock all clients out. With Argo CD or `helm template`, set tls.certManager.enabled or name your own Secrets. To preview, use --dry-run=server. For a manifest that you never render again, set tls.renderOnce" }}
  {{- end }}
{{- end }}
