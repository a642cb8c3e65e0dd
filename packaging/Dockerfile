# Builds an image with Postrider. Run it from the root of the source tree:
#
#   docker build -f packaging/Dockerfile -t postrider .
#   docker build -f packaging/Dockerfile -t postrider --build-arg IMAGE=python:3.15-slim --build-arg PACKAGES=curl .
#   docker build -f packaging/Dockerfile -t postrider --build-arg BASE=minimal .
#
# docs/operating/containers.md explains how to run it.

# "standard" is IMAGE, which must be based on Debian, with the packages in PACKAGES. "minimal" has only Postrider, CA
# certificates and time zones.
ARG BASE=standard
ARG IMAGE=debian:trixie-slim

FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN make build

FROM $IMAGE AS standard
ARG PACKAGES=
RUN apt-get update -q \
	&& DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends ca-certificates tzdata $PACKAGES \
	&& rm -rf /var/lib/apt/lists/*
RUN groupadd --gid 10001 postrider \
	&& useradd --uid 10001 --gid 10001 --home-dir /var/lib/postrider postrider \
	&& install -d -o postrider -g postrider /var/lib/postrider

FROM scratch AS minimal
COPY --from=standard /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=standard /usr/share/zoneinfo /usr/share/zoneinfo
COPY --from=standard --chown=10001:10001 /var/lib/postrider /var/lib/postrider
COPY --from=standard --chown=10001:10001 /var/lib/postrider /tmp
ENV PATH=/usr/local/bin:/usr/bin:/bin

FROM $BASE
# Only "minimal" lacks these files, but Buildah 1.28 skips a stage that only the default of an ARG names.
COPY --from=standard /etc/passwd /etc/group /etc/
COPY --from=build /src/postrider /usr/local/bin/postrider

# A number, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
VOLUME /var/lib/postrider
WORKDIR /var/lib/postrider

# The path is absolute, so that the database stays in the volume under another WORKDIR. A node, a relay and a fold get
# the same port, which the health check then finds. To publish it, set the host to 0.0.0.0.
ENV POSTRIDER_DB=/var/lib/postrider/postrider.db POSTRIDER_LISTEN=127.0.0.1:8420
EXPOSE 8420

# A degraded node still accepts inputs, and a restart does not bring its broker back. The long start period is for the
# upgrade of a large database; it ends with the first check that passes.
HEALTHCHECK --interval=15s --timeout=10s --start-period=10m CMD ["postrider", "health", "--allow-degraded"]

# A stop waits for the calls in flight, so allow it more than the 10 seconds that Docker does by default.
ENTRYPOINT ["postrider"]
CMD ["serve"]
