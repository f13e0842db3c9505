# docker build -f deploy/container/Dockerfile -t millpond .
# docker run --hostname HOST -p 8883:8883 -p 8443:8443 -v millpond:/var/lib/millpond millpond
FROM rust:1.100-slim-trixie AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked --features dtls,opcua,s3,sql --bin millpond

FROM debian:trixie-slim
# For an archive in S3.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
RUN useradd --system --uid 10001 --home-dir /var/lib/millpond --shell /usr/sbin/nologin millpond \
    && install -d -o millpond -g millpond -m 0700 /var/lib/millpond \
    && install -d -m 0755 /etc/millpond
COPY --from=build /src/target/release/millpond /usr/bin/millpond
COPY deploy/container/edge.toml /etc/millpond/edge.toml
# The filters of container engines do not kill a process for these.
ENV MILLPOND_SYSCALLS=adjtimex,setpriority,sched_setscheduler
USER millpond
VOLUME /var/lib/millpond
EXPOSE 8883 8443
STOPSIGNAL SIGTERM
# The node does not update itself.
ENV MILLPOND_CONTAINER=1
ENTRYPOINT ["/usr/bin/millpond"]
CMD ["edge", "--config", "/etc/millpond/edge.toml"]
