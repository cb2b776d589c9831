# The Antiphon image: the binary, its shared libraries and the CA certificates, without a shell.
# The build context is a directory that stage.sh has prepared:
#
#   deploy/docker/stage.sh target/dist-packages/antiphon target/image
#   docker build --tag antiphon:0.4.0 target/image
FROM scratch

LABEL org.opencontainers.image.title="Antiphon" \
      org.opencontainers.image.description="An open-source, multi-region contact center server" \
      org.opencontainers.image.licenses="Apache-2.0"

COPY rootfs/ /
# A new Docker volume inherits the owner of the directory on which it is mounted.
COPY --chown=65532:65532 empty/ /var/lib/antiphon/
COPY --chown=65532:65532 empty/ /var/backups/antiphon/

ENV PATH=/usr/local/bin \
    ANTIPHON_LISTEN_API=0.0.0.0:7400 \
    ANTIPHON_LISTEN_PEER=0.0.0.0:7401 \
    ANTIPHON_LISTEN_ADMIN=0.0.0.0:7402

# The IDs are numeric so that Kubernetes can verify `runAsNonRoot`.
USER 65532:65532
WORKDIR /var/lib/antiphon
EXPOSE 7400 7401 7402
ENTRYPOINT ["/usr/local/bin/antiphon"]
CMD ["serve"]
