import { Option } from "commander";

import { WebhookFormat } from "../../sdk/deliveries.ts";
import { choicesOf, valueOf } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";
import { readSmallFile } from "./option-values.ts";

/** The options that choose a webhook's body. */
export interface FormatOptions {
  readonly format?: string;
  readonly template?: string;
  readonly templateFile?: string;
}

export const FORMAT_OPTIONS: Readonly<Record<keyof FormatOptions, Option>> = {
  format: new Option(
    "--format <format>",
    "the request's body; CloudEvents libraries need structured or binary (initially json)",
  ).choices(choicesOf(WebhookFormat)),
  template: new Option(
    "--template <json>",
    'send this JSON, such as {"text": "Order ${subject}"}; sets the format',
  ),
  templateFile: new Option("--template-file <path>", "read the template from a file").conflicts("template"),
};

/** The format is unspecified, and the template empty, unless the options give them. */
export async function readFormat(
  options: FormatOptions,
): Promise<{ format: WebhookFormat; template: string }> {
  const { format, templateFile } = options;
  const template =
    templateFile === undefined ? options.template : await readSmallFile(templateFile, "--template-file");
  if (template === undefined) return { format: valueOf(WebhookFormat, format), template: "" };
  if (format !== undefined && format !== "template")
    throw new UsageError(`A template does not apply to --format ${format}. Leave out one of them.`);
  return { format: WebhookFormat.TEMPLATE, template };
}
