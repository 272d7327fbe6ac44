# The gateway's container image, for amd64 and arm64. docs/start/container.md describes how to run it.
#   docker build -f Containerfile -t edge-gateway .
#   podman build --format docker -t edge-gateway .     (the OCI format has no HEALTHCHECK)
# BASE is Debian 12 or 13, or a derivative. EXTRAS are those of pyproject.toml, or `all`, or `none`.
ARG BASE=docker.io/library/debian:bookworm-slim

FROM ${BASE} AS runtime
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        python3 ca-certificates tzdata netbase \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/*

FROM runtime AS build
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends python3-venv
ARG EXTRAS=opcua,can,s7,dicom,storage,nats,fleet,postgres,mysql,kafka,sunspec
WORKDIR /source
# The libraries come first, so that their layer stays cached when only the gateway changes. All are hash-checked wheels.
COPY pyproject.toml ./
COPY locks/build.txt locks/manual.txt locks/package.txt locks/
COPY script/components script/
RUN export PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 \
    && python3 -m venv /tools \
    && /tools/bin/pip install --quiet --require-hashes -r locks/build.txt -r locks/manual.txt \
    && /tools/bin/python script/components lock "$EXTRAS" \
        "$(python3 -c 'import sys; print("%d.%d" % sys.version_info[:2])')" >/tools/lock.txt \
    && python3 -m venv --without-pip /opt/edge-gateway \
    && /tools/bin/pip --python /opt/edge-gateway/bin/python install --quiet --require-hashes --only-binary=:all: \
        --no-deps --no-compile -r /tools/lock.txt
COPY . .
# The modules are compiled now, because the root file system is read-only later.
RUN /tools/bin/python -m script.manual_site \
    && GATEWAY_MANUAL_SITE=/source/build/manual /tools/bin/python -m hatchling build --target wheel --directory /wheel \
    && /tools/bin/pip --python /opt/edge-gateway/bin/python install --quiet --no-deps --no-index --no-compile /wheel/*.whl \
    && python3 -m compileall -q -j 0 --invalidation-mode unchecked-hash /opt/edge-gateway/lib \
    && chmod -R a+rX /opt/edge-gateway

FROM runtime
# dialout is for serial ports. The group root may write /data, because OpenShift runs images as any user in that group.
# With the link, commands find the configuration where they look by default.
RUN groupadd --gid 10001 edge-gateway \
    && useradd --no-log-init --uid 10001 --gid 10001 --groups dialout --home-dir /data --no-create-home \
        --shell /usr/sbin/nologin edge-gateway \
    && install -d -o 10001 -g 0 -m 770 /data \
    && ln -s /data/config /etc/edge-gateway \
    && ln -s /opt/edge-gateway/bin/gateway /usr/local/bin/gateway
COPY --from=build /opt/edge-gateway /opt/edge-gateway
LABEL org.opencontainers.image.title="Edge Gateway" \
    org.opencontainers.image.description="Reads field devices and delivers their values to brokers, databases and clouds" \
    org.opencontainers.image.licenses="Apache-2.0"
ENV GATEWAY_CONTAINER=1 STATE_DIRECTORY=/data/state TMPDIR=/data/.tmp LANG=C.UTF-8
USER 10001
WORKDIR /data
VOLUME /data
EXPOSE 8443
HEALTHCHECK --interval=30s --timeout=10s --start-period=30s CMD ["gateway", "container", "health"]
ENTRYPOINT ["gateway"]
CMD ["container", "run"]
