import { reloadableFile, duration, integer, listOf, origin, port, size } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** How the server listens. Times are in milliseconds and sizes in bytes. */
export const HTTP = defineGroup({
  title: "Server: listening",
  settings: {
    processes: {
      name: "WEIR_SERVER_PROCESSES",
      schema: integer(1, 256),
      default: "1",
      unit: "processes",
      description:
        "How many processes serve WEIR_PORT. Every limit, queue and pool applies per process. Above 1, WEIR_METRICS_PORT is required.",
    },
    port: {
      name: "WEIR_PORT",
      schema: port,
      default: "8080",
      unit: "port",
      description:
        "The single port for Connect, gRPC, gRPC-Web and HTTP. 0 lets the system choose. If unset, `weir serve` reads PORT.",
    },
    metricsPort: {
      name: "WEIR_METRICS_PORT",
      schema: port,
      protects: true,
      unit: "port",
      description:
        "A separate port for /metrics, which needs no token. If unset, /metrics is served on WEIR_PORT, where it needs the scope admin.read. Several processes use consecutive ports, starting at this port.",
    },
    tlsCertificate: {
      name: "WEIR_TLS_CERT_FILE",
      schema: reloadableFile,
      protects: true,
      unit: "path",
      description:
        "The certificate chain in PEM. Together with WEIR_TLS_KEY_FILE it enables TLS (with ALPN) on WEIR_PORT. Renewed files are reloaded within a minute.",
    },
    tlsKey: {
      name: "WEIR_TLS_KEY_FILE",
      schema: reloadableFile,
      protects: true,
      unit: "path",
      description: "The private key for WEIR_TLS_CERT_FILE, in PEM.",
    },
    corsOrigins: {
      name: "WEIR_CORS_ORIGINS",
      schema: listOf(origin),
      default: "",
      unit: "list of origins",
      description:
        "The browser origins allowed to call the server, such as https://console.example, or * for any. If empty, none is allowed.",
    },
    headerTimeoutMs: {
      name: "WEIR_HEADER_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "10m"),
      default: "10s",
      unit: "duration",
      description: "How long a client may take to send a request's headers or the HTTP/2 connection preface.",
    },
    requestTimeoutMs: {
      name: "WEIR_REQUEST_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "1h"),
      default: "30s",
      unit: "duration",
      description: "The deadline for calls that do not set one.",
    },
    requestTimeoutMaxMs: {
      name: "WEIR_REQUEST_TIMEOUT_MAX",
      advanced: true,
      schema: duration("100ms", "1h"),
      default: "2m",
      unit: "duration",
      description: "The maximum deadline of a call. Longer deadlines are shortened to this.",
    },
    readLimitBytes: {
      name: "WEIR_READ_LIMIT",
      // The minimum exceeds the largest WEIR_MAX_EVENT_SIZE, so that an oversized event gets the more specific error.
      schema: size("2MiB", "256MiB"),
      default: "16MiB",
      unit: "size",
      description:
        "The maximum size of a request message after decompression. Keep it above the event and batch limits, because JSON is larger than protobuf.",
    },
    bodyMemoryBytes: {
      name: "WEIR_MAX_BODY_MEMORY",
      advanced: true,
      schema: size("2MiB", "64GiB"),
      default: "256MiB",
      unit: "size",
      description:
        "The total memory for request bodies that a process is reading, compressed and decompressed. Further requests fail with UNAVAILABLE. Must be at least twice WEIR_READ_LIMIT.",
    },
    maxHeaderBytes: {
      name: "WEIR_MAX_HEADER_SIZE",
      advanced: true,
      schema: size("16KiB", "1MiB"),
      default: "128KiB",
      unit: "size",
      description:
        "The maximum size of a request's headers. This limits an event's attributes in HTTP binary mode. A proxy may have a lower limit.",
    },
    maxConnections: {
      name: "WEIR_MAX_CONNECTIONS",
      advanced: true,
      schema: integer(1, 1_000_000),
      default: "10000",
      unit: "connections",
      description: "How many connections may be open at once. Further connections are closed.",
    },
    maxStreams: {
      name: "WEIR_MAX_STREAMS",
      advanced: true,
      schema: integer(1, 1_000_000),
      default: "6000",
      unit: "streams",
      description:
        "How many streams may be open at once. Further streams fail with UNAVAILABLE. Health and reflection, which need no token, are limited to a tenth of this.",
    },
    maxStreamDurationMs: {
      name: "WEIR_MAX_STREAM_DURATION",
      advanced: true,
      schema: duration("1s", "30d"),
      default: "1h",
      unit: "duration",
      description: "How long one stream may last. Clients then reconnect.",
    },
    stopDelayMs: {
      name: "WEIR_STOP_DELAY",
      schema: duration("0s", "5m"),
      default: "1s",
      unit: "duration",
      description:
        "How long a stopping server keeps accepting connections after it reports not ready, so that load balancers can notice.",
    },
  },
  rules: [
    {
      keys: ["requestTimeoutMs", "requestTimeoutMaxMs"],
      check({ requestTimeoutMs, requestTimeoutMaxMs }, report) {
        if (requestTimeoutMs > requestTimeoutMaxMs) {
          report("WEIR_REQUEST_TIMEOUT", "must not be longer than WEIR_REQUEST_TIMEOUT_MAX");
        }
      },
    },
    {
      keys: ["bodyMemoryBytes", "readLimitBytes"],
      check({ bodyMemoryBytes, readLimitBytes }, report) {
        if (bodyMemoryBytes < 2 * readLimitBytes) {
          report("WEIR_MAX_BODY_MEMORY", "must be at least twice WEIR_READ_LIMIT");
        }
      },
    },
    {
      keys: ["tlsCertificate", "tlsKey"],
      check({ tlsCertificate, tlsKey }, report) {
        if (tlsCertificate === undefined && tlsKey !== undefined) {
          report("WEIR_TLS_CERT_FILE", "is required when WEIR_TLS_KEY_FILE is set");
        }
        if (tlsCertificate !== undefined && tlsKey === undefined) {
          report("WEIR_TLS_KEY_FILE", "is required when WEIR_TLS_CERT_FILE is set");
        }
      },
    },
    {
      keys: ["processes", "metricsPort"],
      check({ processes, metricsPort }, report) {
        if (processes > 1 && !(metricsPort !== undefined && metricsPort > 0)) {
          report(
            "WEIR_METRICS_PORT",
            "must be set to a port other than 0 when WEIR_SERVER_PROCESSES is above 1, because each process serves its metrics on its own port",
          );
        } else if (metricsPort !== undefined && metricsPort + processes - 1 > 65_535) {
          report(
            "WEIR_METRICS_PORT",
            "is too high: each of the WEIR_SERVER_PROCESSES needs its own port, up to 65535",
          );
        }
      },
    },
  ],
  build({ tlsCertificate, tlsKey, ...values }) {
    // Returns the current certificate chain and private key, in PEM.
    const tls =
      tlsCertificate === undefined || tlsKey === undefined
        ? undefined
        : () => ({ certificate: tlsCertificate(), key: tlsKey() });
    return { ...values, tls };
  },
});
