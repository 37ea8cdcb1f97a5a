import { type Config, loadConfig } from "#runtime/config.ts";
import { SETTINGS } from "#runtime/settings.ts";
import { CHOSEN, STARTED } from "./env-file.ts";
import { type ExternalService, postgresAddress } from "./external-service.ts";
import { DEV_ISSUER } from "../token.ts";

/** These would conflict with the launcher's own key and tokens. */
const OTHER_KEYS = ["WEIR_JWT_PUBLIC_KEY", "WEIR_JWT_PUBLIC_KEY_FILE", "WEIR_JWKS_URL", "WEIR_JWT_AUDIENCE"];

/** Lets webhooks reach a receiver on this machine. */
const LOOPBACK = "127.0.0.0/8,::1/128";

/** Lets a page on this machine embed the portal. */
const LOCAL_ORIGINS = "http://127.0.0.1:*,http://localhost:*";

/** The keys that the launcher keeps in its data folder. */
export interface LaunchKeys {
  /** Signs tokens. */
  readonly jwtSecret: string;
  /** Encrypts stored secrets. 32 bytes in base64. */
  readonly secretKey: string;
}

/** The launcher's configuration, derived from its environment. */
export interface LaunchEnvironment {
  readonly config: Config;
  /** The services that the operator provides. */
  readonly external: readonly ExternalService[];
  /** The settings that the launcher would choose itself, but that the operator has set. */
  readonly overridden: readonly string[];
  readonly hasBrokers: boolean;
  /** The environment for the server and workers, without the addresses of services that are yet to be started. */
  readonly variables: NodeJS.ProcessEnv;
}

/**
 * Validates all of the operator's settings before anything starts. The launcher always uses its own token key, so other
 * keys are ignored. So are the launcher's own values that a shell inherited from an earlier start's env file.
 *
 * @throws ConfigError that names every invalid variable.
 */
export function readEnvironment(env: NodeJS.ProcessEnv, keys: LaunchKeys): LaunchEnvironment {
  const started = ["", ...(env[STARTED] ?? "").split(" ")];
  const isExternal = (name: string): boolean => !started.includes((env[name] ?? "").trim());
  const hasDatabase = isExternal("WEIR_DATABASE_URL");
  const hasBrokers = isExternal("WEIR_KAFKA_BROKERS");
  const variables: NodeJS.ProcessEnv = {
    ...env,
    ...Object.fromEntries(OTHER_KEYS.map((name) => [name, ""])),
    WEIR_JWT_ALGORITHM: "HS256",
    WEIR_JWT_SECRET: keys.jwtSecret,
    WEIR_JWT_ISSUER: DEV_ISSUER,
    WEIR_WEBHOOK_ALLOWED_NETWORKS: env["WEIR_WEBHOOK_ALLOWED_NETWORKS"] ?? LOOPBACK,
    WEIR_TENANT_ALLOWED_NETWORKS: env["WEIR_TENANT_ALLOWED_NETWORKS"] ?? LOOPBACK,
    WEIR_PORTAL_FRAME_ORIGINS: env["WEIR_PORTAL_FRAME_ORIGINS"] ?? LOCAL_ORIGINS,
    ...(!isExternal("WEIR_SECRET_KEYS") && { WEIR_SECRET_KEYS: keys.secretKey }),
    ...(!isExternal("WEIR_OPENSEARCH_URL") && { WEIR_OPENSEARCH_URL: undefined }),
    ...(!isExternal("WEIR_OUTBOXES") && { WEIR_OUTBOXES: "" }),
    ...(!hasBrokers && { WEIR_KAFKA_BROKERS: "", WEIR_KAFKA_TLS: "false", WEIR_KAFKA_SASL_MECHANISM: "" }),
  };
  const config = loadConfig(Object.keys(SETTINGS) as (keyof Config)[], {
    ...variables,
    ...(!hasDatabase && { WEIR_DATABASE_URL: "postgres://to-be-started" }),
    ...(!hasBrokers && { WEIR_KAFKA_BROKERS: "to-be-started:9092" }),
  });
  const external: ExternalService[] = [];
  const address = hasDatabase ? postgresAddress(config.database.url) : undefined;
  if (hasDatabase)
    external.push({
      name: "PostgreSQL",
      setting: "WEIR_DATABASE_URL",
      addresses: address === undefined ? [] : [address],
    });
  if (hasBrokers)
    external.push({ name: "Kafka", setting: "WEIR_KAFKA_BROKERS", addresses: config.kafka.brokers });
  return { config, external, overridden: CHOSEN.filter(isExternal), hasBrokers, variables };
}

/** Returns the URL host at which this machine reaches a listener on the given address. */
export function urlHost(address: string): string {
  if (address === "0.0.0.0") return "127.0.0.1";
  if (address === "::") return "[::1]";
  return address.includes(":") ? `[${address}]` : address;
}
