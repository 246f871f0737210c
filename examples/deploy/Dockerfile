# The image that each release publishes. To build it from this repository:
#
#   docker build --file examples/deploy/Dockerfile --tag raftline .
#
# Each flag of `raftline serve` is a variable: RAFTLINE_ELECTION_TIMEOUT for --election-timeout.

# The newest long-term support release of Node.js.
ARG NODE_VERSION=26

# raftline and its dependencies are plain JavaScript, so one native build serves every architecture.
FROM --platform=$BUILDPLATFORM node:${NODE_VERSION}-slim AS build
WORKDIR /raftline
COPY . .
RUN npm pack && npm install --global --ignore-scripts --prefix /opt/raftline ./raftline-*.tgz

FROM node:${NODE_VERSION}-slim
# The first process of a container has to clean up ended processes, and gets only the signals that it handles. tini does
# this for Node.js.
RUN apt-get update \
  && apt-get install --yes --no-install-recommends tini \
  && rm -r /var/lib/apt/lists/* \
  && install -d -o node -g node /data
COPY --from=build /opt/raftline /usr/local
# The user `node`. Kubernetes can verify runAsNonRoot only for a number.
USER 1000:1000
ENV RAFTLINE_DATA=/data
# These lower the peak memory of a node under writes.
ENV MALLOC_ARENA_MAX=1
ENV NODE_OPTIONS=--max-semi-space-size=16
# Fills the cache of compiled code, which each new container would otherwise have to do. The cache holds the code that
# the first five runs of a command have used. It is valid for one user and one value of NODE_OPTIONS.
RUN <<'END'
set -e
cd "$(mktemp -d)"
unset RAFTLINE_DATA
raftline serve --temporary --listen 127.0.0.1:7001 &
trap 'kill $! && wait && rm -r "$PWD"' EXIT
recipient=$(raftline secrets keygen app.key)
echo 'password: unused' >app.yaml
echo '{ "type": "object" }' >schema.json
echo "{ name: app, schema: schema.json, encrypt: [password],
  layers: { /app/: { file: app.yaml, recipients: [$recipient] } } }" >raftline.yaml
raftline secrets encrypt --write
for attempt in $(seq 60); do raftline status && break || sleep 1; done
for run in 1 2 3 4 5; do
  raftline apply --yes
  raftline env /app/ --identity app.key -- true
  raftline render /app/ --identity app.key --format yaml
done
raftline get /app/password --identity app.key
END
VOLUME /data
EXPOSE 7001 7080
ENTRYPOINT ["tini", "--", "raftline"]
CMD ["serve"]
