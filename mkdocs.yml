# The manual as a site. `./dev docs` builds it, and docs/contributing/changes.md says how to write a page.
site_name: Coracle
site_description: The manual of Coracle, a replicated key-value store
site_dir: build/site
strict: true
use_directory_urls: false # so that the pages can also be opened as files
hooks:
  - tools/mkdocs_hook.py

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # the theme would load its fonts from Google
  logo: images/icon.svg
  favicon: images/icon.svg
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - navigation.sections
    - search.highlight
  palette:
    - media: "(prefers-color-scheme)"
      primary: custom
      accent: custom
      toggle: {icon: material/brightness-auto, name: Switch to light mode}
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: {icon: material/weather-sunny, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: {icon: material/weather-night, name: Follow the system}
extra_css:
  - site.css
extra:
  generator: false

# Only what a Git host renders too.
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - tables
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the same anchors as on GitHub

# Pages below repository/ are files from outside docs/. See the hook.
nav:
  - Home: index.md
  - Start:
      - start/first-cluster.md
      - start/install.md
  - Write programs:
      - Concepts:
          - concepts/keys.md
          - concepts/transactions.md
          - concepts/watches.md
          - concepts/leases.md
          - concepts/guarantees.md
      - Code:
          - clients/index.md
          - guides/scripts.md
      - Without code:
          - guides/configuration.md
          - guides/discovery.md
          - clients/applications.md
  - Operate:
      - Set up:
          - guides/three-machines.md
          - guides/sizing.md
          - guides/witness.md
      - Secure:
          - guides/certificates.md
          - guides/users.md
          - guides/reverse-proxy.md
          - guides/audit-log.md
      - Maintain:
          - guides/monitoring.md
          - guides/members.md
          - guides/storage.md
          - guides/upgrade.md
  - Protect and repair:
      - guides/backup.md
      - guides/archive.md
      - guides/s3.md
      - guides/undo.md
      - guides/troubleshooting.md
      - guides/lost-quorum.md
  - Kubernetes:
      - Coracle in pods:
          - guides/kubernetes.md
          - reference/chart.md
          - guides/kubernetes-restore.md
      - Kubernetes' own data:
          - guides/kubernetes-undo.md
          - guides/kubeadm.md
          - guides/kubeadm-archive.md
  - Coming from etcd:
      - reference/etcd.md
      - reference/as-etcd.md
      - guides/beside-etcd.md
      - guides/from-etcd.md
      - guides/from-bitnami.md
  - Reference:
      - Commands:
          - All commands: reference/commands.md
          - reference/commands/run.md
          - reference/commands/keys.md
          - reference/commands/configuration.md
          - reference/commands/history.md
          - reference/commands/cluster.md
          - reference/commands/users.md
          - reference/commands/backups.md
          - The benchmark command: reference/commands/tools.md
          - reference/commands/rarely-needed.md
      - Interfaces:
          - reference/rest.md
          - reference/errors.md
          - reference/permissions.md
          - reference/metrics.md
          - reference/replog.md
      - A node:
          - reference/configuration.md
          - reference/settings.md
          - reference/limits.md
          - reference/memory.md
      - Releases:
          - repository/CHANGELOG.md
          - repository/deploy/index.md
  - Design:
      - design/recovery.md
      - repository/SECURITY.md
      - design/security.md
      - design/performance.md
      - design/evidence.md
  - Contribute:
      - repository/CONTRIBUTING.md
      - design/architecture.md
      - design/dependencies.md
      - contributing/tests.md
      - contributing/changes.md
      - contributing/releases.md
