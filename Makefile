# One way to run things, the same for a person and for CI. The long runs are in tests/long-runs.mk.
.DEFAULT_GOAL := help
.PHONY: help long-runs quickstart demo images test test-all check lint fmt clients dist docs

list_targets = @awk -F ':.*\#\# ' '/^[a-z-]+:.*\#\# / { printf "make %-18s %s\n", $$1, $$2 }'

help: ## this list
	$(list_targets) Makefile

quickstart: ## from a checkout to a running shop; asks before it installs anything
	@packaging/quickstart

demo: ## three hosts on this machine run the shop, and one is cut off; needs root, removes them at its end
	@packaging/demo

images: ## build the images of the examples
	@examples/build-images

test: ## the tests without Docker, and each guide's main promise on real engines; sets up what they need; needs root
	@tests/scripts/test --profile merge

test-all: ## every test; needs root
	@tests/scripts/test

check: ## the linters, and every test that needs no Docker; needs root
	@tests/scripts/lint --no-clippy
	@tests/scripts/test --profile check

lint: ## format and lints, as strict as CI
	@tests/scripts/lint

fmt: ## format the code
	cargo fmt --all

clients: ## check that ctl compiles for macOS and Windows
	@tests/scripts/clients

dist: ## one static program as a tarball and a Debian package, with an install script, in dist/; TARGETS="x86_64 aarch64"
	@packaging/dist

docs: ## build the manual as a web site with search; SITE=DIR
	@packaging/site/build

long-runs: ## list the long tests and the benchmarks
	$(list_targets) tests/long-runs.mk

include tests/long-runs.mk
