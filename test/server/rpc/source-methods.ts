import { type MethodCase } from "./delivery-methods.ts";

const SERVICE = "weir.v1.SourceService";
const name = "sources/buf";
const scheme = { provider: "PROVIDER_GITHUB" };
const source = { name, scheme };

/** The methods of SourceService, for a server without sources. */
export const SOURCE_METHODS: Readonly<Record<string, MethodCase>> = {
  [`${SERVICE}/CreateSource`]: [{ sourceId: "buf", source: { scheme }, secret: "first" }, { source }],
  [`${SERVICE}/GetSource`]: [{ name }, { source }],
  [`${SERVICE}/ListSources`]: [{}, { sources: [source] }],
  [`${SERVICE}/UpdateSource`]: [{ source: { name, tenant: "buf" } }, { source: { tenant: "buf" } }],
  [`${SERVICE}/RotateSourceSecret`]: [{ name, secret: "second" }, { source }],
  [`${SERVICE}/ListRejections`]: [{ parent: name }, {}],
  [`${SERVICE}/DeleteSource`]: [{ name }, { source }],
};
