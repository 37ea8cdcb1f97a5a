import { listenError } from "../process/ports.ts";

/** A port and the setting that it comes from. */
export type NamedPort = readonly [setting: string, port: number];

/**
 * Errors for an address that no interface has, or a name that does not resolve (getaddrinfo's codes begin with EAI_).
 */
const BAD_HOST = /^(EADDRNOTAVAIL|EINVAL|ENOTFOUND|EAI_\w+)$/;

/**
 * Checks that each port is free before anything starts, so that whatever responds there later is our own process.
 *
 * @throws Error with one line that names the setting to change.
 */
export async function requireFree(host: string, ports: readonly NamedPort[]): Promise<void> {
  const settings = new Map<number, string>();
  for (const [setting, port] of ports) {
    const other = settings.get(port);
    if (other !== undefined)
      throw new Error(`${other} and ${setting} are both ${port}: set ${setting} to another port.`);
    settings.set(port, setting);
    const why = await listenError(port, host);
    if (why === undefined) continue;
    // Clients that kept the default address would send their tokens to whatever has the port.
    const clients = setting === "WEIR_PORT" ? " Then give clients the new address in WEIR_URL." : "";
    throw new Error(
      BAD_HOST.test(why)
        ? `Cannot listen on ${host} (${why}): set WEIR_HOST to an address of this machine.`
        : `Port ${port} of ${host} is not available (${why}): set ${setting} to another port.${clients}`,
    );
  }
}
