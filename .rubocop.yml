inherit_from: crates/clients/ruby/.rubocop.yml

Style/Documentation:
  Exclude:
    - '**/test/**/*'
    - '**/tests/**/*'
