# Publishes the manual of the main branch on GitHub Pages. In the repository's settings, set Pages to "GitHub Actions".
name: site

on:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: site

env:
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo install mdbook --version 0.5.2 --locked
      - run: make docs
        env:
          SITE: ${{ runner.temp }}/site
          WHERRY_REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: ${{ runner.temp }}/site

  # The only job that may write. It runs no code of the repository.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5
