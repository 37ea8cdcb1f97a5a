import { join } from "node:path";
import { type ServerContext } from "../context.ts";
import { type FeatureParts } from "../feature.ts";
import { openConsoleFiles } from "./files.ts";
import { createConsoleRoutes } from "./routes.ts";

/** Serves the web console, unless WEIR_CONSOLE turns it off. */
export function consoleFeature({ config }: ServerContext): FeatureParts {
  if (!config.console.enabled) return {};
  const files = openConsoleFiles(join(import.meta.dirname, "../../console/dist"));
  return { httpRoutes: createConsoleRoutes(config.console, config.jwt.scopeClaims, files) };
}
