import { registerHooks } from "node:module";

// Makes `@weir/sdk` refer to the sources in this clone.

registerHooks({
  resolve(specifier, context, next) {
    const match = /^@weir\/sdk(?:\/([\w-]+))?$/.exec(specifier);
    if (match === null) return next(specifier, context);
    return next(new URL(`../sdk/${match[1] ?? "node"}.ts`, import.meta.url).href, context);
  },
});
