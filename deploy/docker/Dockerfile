# Built by scripts/release, which puts the static binaries into the build context.
FROM scratch
ARG VERSION
LABEL org.opencontainers.image.title=seqsvr \
      org.opencontainers.image.version=$VERSION \
      org.opencontainers.image.source=https://github.com/seqsvr/seqsvr \
      org.opencontainers.image.licenses=Apache-2.0

# Empty /tmp and /var/lib/seqsvr. A new volume inherits their owner.
COPY --chown=65532:65532 empty/ /
COPY seqsvr seqctl storesvr allocsvr /usr/bin/
# Public CAs, for an import or cutover from a Redis server with TLS.
COPY ca-certificates.crt /etc/ssl/certs/
COPY seqsvr.yaml /etc/seqsvr/

USER 65532:65532
ENV PATH=/usr/bin SEQ_CONFIG=/etc/seqsvr/seqsvr.yaml
VOLUME /var/lib/seqsvr
EXPOSE 7100 7180 7379
HEALTHCHECK --interval=10s --start-period=60s CMD ["/usr/bin/seqsvr", "health"]
ENTRYPOINT ["/usr/bin/seqsvr"]
CMD ["run"]
