import { devNull } from "node:os";
import { vi } from "vitest";

/** Gives the AWS SDK a made-up key, and turns off every other source of credentials, so that it contacts nothing. */
export function useFakeAwsCredentials(): Disposable {
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  vi.stubEnv("AWS_ACCESS_KEY_ID", "AKIDFAKE");
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "fake-secret");
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true");
  vi.stubEnv("AWS_CONFIG_FILE", devNull);
  vi.stubEnv("AWS_SHARED_CREDENTIALS_FILE", devNull);
  return { [Symbol.dispose]: () => void vi.unstubAllEnvs() };
}
