import { attributeName, listOf } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

const MAX_EXTENSIONS = 8;

/** Facets in addition to the built-in ones. */
export const FACETS = defineGroup({
  title: "Server and workers: facets",
  settings: {
    /** Distinct names of extension attributes. */
    extensions: {
      name: "WEIR_SEARCH_FACET_EXTENSIONS",
      schema: listOf(attributeName)
        .transform((names) => [...new Set(names)])
        .refine(({ length }) => length <= MAX_EXTENSIONS, `must have at most ${MAX_EXTENSIONS} names`),
      default: "",
      unit: "list of names",
      description: `Up to ${MAX_EXTENSIONS} extension attributes that get a search facet, such as tenant,region. Set the same value on the workers, or facets over many events will be slower.`,
    },
  },
});
