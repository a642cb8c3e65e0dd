# The manual as a site that works without a network or a server. make site builds it.
site_name: Postrider
docs_dir: static # hooks.py adds the pages and the navigation
site_dir: ../../site
hooks: [hooks.py]

strict: true
validation:
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
  omitted_files: ignore # the source files that pages link to

theme:
  name: material
  font: false
  icon:
    logo: material/email-fast-outline
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

extra_css: [manual.css]
extra_javascript: [search.js]
extra:
  polyfills: [iframe-worker/shim/index.js] # a page from a file cannot start the search's web worker

plugins:
  - offline
  - search:
      separator: '[\s,:;!=\[\]()"`/@]+|--|\.(?!\d)' # "undo" finds ctx.undo(…), and a flag is one word

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - sane_lists # keeps the numbers of the guarantees
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # the same anchors as on GitHub
