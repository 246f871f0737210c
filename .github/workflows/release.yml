# On a tag such as v0.7.0: runs the tests, and publishes the image to ghcr.io/OWNER/REPOSITORY and the two packages to a
# GitHub release. A tag with a hyphen, such as v0.7.0-rc.1, is a pre-release and does not move the image's tag `latest`.
name: release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

concurrency: release

jobs:
  packages:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Check that the tag names the version of the package
        run: |
          expected="v$(node -p 'require("./package.json").version')"
          if [ "$GITHUB_REF_NAME" != "$expected" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but package.json needs $expected"
            exit 1
          fi
      - name: Pack the program and the client
        run: |
          npm pack
          npm run client
          sha256sum raftline-*.tgz > SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: |
            raftline-*.tgz
            SHA256SUMS
          if-no-files-found: error

  test:
    needs: packages
    uses: ./.github/workflows/test.yml
    with:
      full: true

  image:
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - name: Build the image for this machine
        uses: docker/build-push-action@v7
        with:
          context: .
          file: examples/deploy/Dockerfile
          load: true
          tags: raftline
      - name: Start it as docs/guides/installation.md says, and store a key
        run: |
          docker run --detach --name raftline --publish 127.0.0.1:7001:7001 --volume raftline:/data raftline \
            serve --listen 0.0.0.0:7001 --nodes n1=127.0.0.1:7001 --insecure
          trap 'docker logs raftline' EXIT
          timeout 60 sh -c 'until docker exec raftline raftline set /hello world; do sleep 1; done'
          printf '{"op":"get","key":"/hello"}\nquit\n' | timeout 10 nc 127.0.0.1 7001 | grep world
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: names
        uses: docker/metadata-action@v6
        with:
          images: ghcr.io/${{ github.repository }}
          tags: |
            type=semver,pattern={{version}}
            type=semver,pattern={{major}}.{{minor}}
      - name: Publish the image for both architectures
        uses: docker/build-push-action@v7
        with:
          context: .
          file: examples/deploy/Dockerfile
          platforms: linux/amd64,linux/arm64
          push: true
          tags: ${{ steps.names.outputs.tags }}
          labels: ${{ steps.names.outputs.labels }}

  # This comes last, so that a release is announced only when its image can be pulled.
  release:
    needs: image
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Publish the packages, with the version's section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          awk -v version="${version%%-*}" '/^## / { isInside = ($2 == version); next } isInside' CHANGELOG.md > notes.md
          flags=(--verify-tag --title "raftline $version" --notes-file notes.md)
          if [[ $version == *-* ]]; then flags+=(--prerelease); fi
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" raftline-*.tgz SHA256SUMS
