# The groups that check.py calls. Nothing listens at the loader's port, so that loads fail.
resources: { limits: { memory: 256Mi } }
groups:
  - { name: notes, loader: None, copies: 1, eviction: Allowed, maxBytes: 16Mi, maxValueBytes: 1Ki }
  - { name: locks, loader: None, copies: 1, maxBytes: 16Mi, maxKeys: 1, eviction: Forbidden }
  - { name: users, maxBytes: 16Mi, loaderName: down, flush: Forbidden }
  - { name: files, loader: Caller, maxBytes: 16Mi, loadTimeoutMilliseconds: 60000 }
loaders:
  - { name: down, http: { url: "http://LOADER/{key}" } }
