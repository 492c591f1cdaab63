FROM debian:trixie-backports AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends -t trixie-backports golang-go ca-certificates \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The cache mount keeps the compiled standard library for the next commit.
RUN --mount=type=cache,target=/root/.cache/go-build CGO_ENABLED=0 go build -trimpath -o /greeter .

# The program is linked statically, so it needs no other files. The certificates are for calling HTTPS servers.
FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /greeter /greeter
USER 65534:65534
EXPOSE 8080
ENTRYPOINT ["/greeter"]
