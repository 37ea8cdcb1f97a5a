import { createSecureContext } from "node:tls";

import { isLoopbackHost } from "../../http.ts";
import { awsRegion, listOf, oneOf, reloadableFile, text, url } from "../schemas.ts";
import { type Report, type Rule, type Setting, type ValuesOf } from "../setting.ts";

/** A SASL login with a user name and password. */
export interface PasswordLogin {
  readonly mechanism: "plain" | "scram-sha-256" | "scram-sha-512";
  readonly username: string;
  readonly password: string;
}

/** A SASL login with a token from an OAuth 2.0 provider. */
export interface OAuthLogin {
  readonly mechanism: "oauthbearer";
  readonly tokenUrl: string;
  readonly clientId: string;
  readonly clientSecret: string;
  readonly scope: string | undefined;
  readonly audience: string | undefined;
  readonly extensions: Readonly<Record<string, string>>;
}

/** A SASL login to Amazon MSK with the process's AWS credentials. */
export interface IamLogin {
  readonly mechanism: "aws-msk-iam";
  readonly region: string;
}

/** Any SASL login. */
export type SaslLogin = PasswordLogin | OAuthLogin | IamLogin;

/** A client certificate and its private key, in PEM. */
export interface ClientCertificate {
  readonly cert: string;
  readonly key: string;
  readonly passphrase: string | undefined;
}

/** The settings that say who Weir is to the brokers. They are part of the Kafka group. */
export const LOGIN_SETTINGS = {
  certificateFile: {
    name: "WEIR_KAFKA_CERT_FILE",
    schema: reloadableFile,
    unit: "path",
    description:
      "A client certificate in PEM, with its chain. New connections use a renewed file without a restart. Requires WEIR_KAFKA_TLS.",
  },
  keyFile: {
    name: "WEIR_KAFKA_KEY_FILE",
    schema: reloadableFile,
    unit: "path",
    description: "The client certificate's private key in PEM.",
  },
  keyPassword: {
    name: "WEIR_KAFKA_KEY_PASSWORD",
    schema: text,
    unit: "text",
    secret: true,
    description: "The password of the client certificate's private key, if it is encrypted.",
  },
  saslMechanism: {
    name: "WEIR_KAFKA_SASL_MECHANISM",
    schema: oneOf("plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "aws-msk-iam"),
    unit: "word",
    description:
      "The SASL mechanism: plain, scram-sha-256, scram-sha-512, oauthbearer or aws-msk-iam. If unset, Weir does not use SASL.",
  },
  username: {
    name: "WEIR_KAFKA_USERNAME",
    schema: text,
    unit: "text",
    description: "The user name for plain and SCRAM.",
  },
  password: {
    name: "WEIR_KAFKA_PASSWORD",
    schema: text,
    unit: "text",
    secret: true,
    description: "The password for plain and SCRAM.",
  },
  tokenUrl: {
    name: "WEIR_KAFKA_OAUTH_TOKEN_URL",
    schema: url("https:", "http:").refine(
      isSafeForSecrets,
      "must use https:// unless its host is a loopback address, and must not contain a login",
    ),
    unit: "URL",
    description: "For oauthbearer: the token endpoint that grants client credentials.",
  },
  oauthClientId: {
    name: "WEIR_KAFKA_OAUTH_CLIENT_ID",
    schema: text,
    unit: "text",
    description: "For oauthbearer: the client id.",
  },
  oauthClientSecret: {
    name: "WEIR_KAFKA_OAUTH_CLIENT_SECRET",
    schema: text,
    unit: "text",
    secret: true,
    description: "For oauthbearer: the client secret.",
  },
  scope: {
    name: "WEIR_KAFKA_OAUTH_SCOPE",
    schema: text,
    unit: "text",
    description: "For oauthbearer: the scopes to request, separated by spaces.",
  },
  audience: {
    name: "WEIR_KAFKA_OAUTH_AUDIENCE",
    schema: text,
    unit: "text",
    description: "For oauthbearer: the audience to request, if the provider needs one.",
  },
  extensions: {
    name: "WEIR_KAFKA_OAUTH_EXTENSIONS",
    // RFC 7628, section 3.1, which reserves the name "auth".
    schema: listOf(
      text.refine((pair) => /^(?!auth=)[A-Za-z]+=[\x20-\x7e]+$/.test(pair), "must be name=value"),
    ),
    unit: "list of name=value",
    description: "For oauthbearer: SASL extensions, such as logicalCluster=lkc-1,identityPoolId=pool-1.",
  },
  region: {
    name: "WEIR_KAFKA_AWS_REGION",
    schema: awsRegion,
    unit: "text",
    description:
      "For aws-msk-iam: the cluster's region. Credentials come from the AWS SDK's default provider chain.",
  },
} satisfies Record<string, Setting>;

type LoginValues = ValuesOf<typeof LOGIN_SETTINGS>;

type Key = keyof LoginValues;

const PASSWORD: readonly Key[] = ["username", "password"];
const REQUIRED: Readonly<Record<SaslLogin["mechanism"], readonly Key[]>> = {
  plain: PASSWORD,
  "scram-sha-256": PASSWORD,
  "scram-sha-512": PASSWORD,
  oauthbearer: ["tokenUrl", "oauthClientId", "oauthClientSecret"],
  "aws-msk-iam": ["region"],
};
const OAUTH_OPTIONS: readonly Key[] = ["scope", "audience", "extensions"];
const SASL_KEYS = [...new Set([...Object.values(REQUIRED).flat(), ...OAUTH_OPTIONS])];

/** The constraints between {@link LOGIN_SETTINGS} and WEIR_KAFKA_TLS. */
export const LOGIN_RULES: readonly Rule<LoginValues & { readonly tls: boolean }>[] = [
  {
    keys: ["saslMechanism", ...SASL_KEYS],
    check(values, report) {
      const { saslMechanism: mechanism } = values;
      const required = mechanism === undefined ? [] : REQUIRED[mechanism];
      const allowed = mechanism === "oauthbearer" ? [...required, ...OAUTH_OPTIONS] : required;
      for (const key of SASL_KEYS) {
        const { name } = LOGIN_SETTINGS[key];
        if (values[key] === undefined) {
          if (required.includes(key))
            report(name, `is required when WEIR_KAFKA_SASL_MECHANISM is ${mechanism}`);
        } else if (mechanism === undefined) report(name, "needs WEIR_KAFKA_SASL_MECHANISM");
        else if (!allowed.includes(key))
          report(name, `is not used when WEIR_KAFKA_SASL_MECHANISM is ${mechanism}`);
      }
    },
  },
  {
    keys: ["saslMechanism", "tls"],
    check({ saslMechanism, tls }, report) {
      if (saslMechanism === "aws-msk-iam" && !tls) report("WEIR_KAFKA_TLS", "must be true for aws-msk-iam");
    },
  },
  {
    keys: ["certificateFile", "keyFile", "keyPassword", "tls"],
    check({ certificateFile, keyFile, keyPassword, tls }, report) {
      if (certificateFile === undefined) {
        if (keyFile !== undefined || keyPassword !== undefined)
          report("WEIR_KAFKA_CERT_FILE", "is required with a private key");
        return;
      }
      if (keyFile === undefined) report("WEIR_KAFKA_KEY_FILE", "is required with WEIR_KAFKA_CERT_FILE");
      if (!tls) report("WEIR_KAFKA_CERT_FILE", "needs WEIR_KAFKA_TLS=true");
    },
  },
];

/** Builds the SASL login. If a required value is missing, the rules have already reported it. */
export function saslLoginOf(values: LoginValues): SaslLogin | undefined {
  const { saslMechanism: mechanism, scope, audience, extensions = [] } = values;
  if (mechanism === undefined) return undefined;
  if (mechanism === "aws-msk-iam") return { mechanism, region: values.region! };
  if (mechanism !== "oauthbearer")
    return { mechanism, username: values.username!, password: values.password! };
  return {
    mechanism,
    tokenUrl: values.tokenUrl!,
    clientId: values.oauthClientId!,
    clientSecret: values.oauthClientSecret!,
    scope,
    audience,
    extensions: Object.fromEntries(extensions.map((pair) => pair.split(/=(.*)/, 2) as [string, string])),
  };
}

/**
 * Returns a function that reads the client certificate again. While the files are unreadable or do not match, as in the
 * middle of a renewal, it returns the last usable pair.
 */
export function clientCertificateOf(
  { certificateFile, keyFile, keyPassword: passphrase }: LoginValues,
  report: Report,
): (() => ClientCertificate) | undefined {
  if (certificateFile === undefined || keyFile === undefined) return undefined;
  const read = (): ClientCertificate => {
    const pair = { cert: certificateFile(), key: keyFile(), passphrase };
    createSecureContext(pair);
    return pair;
  };
  let usable: ClientCertificate;
  try {
    usable = read();
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    report("WEIR_KAFKA_KEY_FILE", `must be the private key of WEIR_KAFKA_CERT_FILE, both in PEM (${reason})`);
    return undefined;
  }
  return () => {
    try {
      return (usable = read());
    } catch {
      return usable;
    }
  };
}

function isSafeForSecrets(address: string): boolean {
  const parsed = URL.parse(address);
  // The URL schema reports what cannot be parsed.
  if (parsed === null) return true;
  const { protocol, hostname, username, password } = parsed;
  if (username !== "" || password !== "") return false;
  return protocol === "https:" || isLoopbackHost(hostname);
}
