import { freePort } from "../../dev/process/ports.ts";

/** A `host:port` that refuses connections, because this process has reserved it and does not listen. */
export const CLOSED_ADDRESS: string = `127.0.0.1:${await freePort()}`;
