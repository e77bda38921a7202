# Puts the manual of the latest release on GitHub Pages, even if the new release is a patch for an older version.
name: Site

on:
  release:
    types: [released]

permissions:
  contents: read
  id-token: write
  pages: write

concurrency: pages

jobs:
  deploy:
    runs-on: ubuntu-24.04
    environment: github-pages
    steps:
      - run: |
          gh release download --pattern '*-manual.tar.gz'
          mkdir site
          tar -xzf ./*-manual.tar.gz --strip-components=1 --directory site
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
      - uses: actions/upload-pages-artifact@v4
        with:
          path: site
      - uses: actions/deploy-pages@v4
