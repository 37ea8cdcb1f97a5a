import { isDeepStrictEqual } from "node:util";

import { type RetentionSettings } from "#core/retention/consent.ts";
import { type DeliveryPeriods } from "#core/retention/delivery-periods.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { OperatorError } from "#runtime/service.ts";
import { SETTINGS } from "#runtime/settings.ts";
import { type Setting } from "#runtime/settings/setting.ts";

/** The settings that the option --only names. One that it leaves out stands for its default. */
export interface Only {
  namesRule(rule: RetentionRule): boolean;
  namesPeriods(periods: DeliveryPeriods): boolean;
}

/**
 * Reads words of the form NAME=VALUE. Values are compared by their meaning, so 72h names 3d. Settings that never need
 * consent are ignored.
 *
 * @throws OperatorError if a word or a value is invalid.
 */
export function parseOnly(text: string): Only {
  const words = splitWords(text);
  function valueOf({ name, schema, default: fallback }: Setting): unknown {
    const value = words.get(name) || fallback;
    if (value === undefined) return undefined;
    const parsed = schema.safeParse(value);
    if (!parsed.success) throw new OperatorError(`--only: ${name} ${parsed.error.issues[0]!.message}`);
    return parsed.data;
  }
  const { maintenance, delivery } = SETTINGS;
  const age = valueOf(maintenance.settings.retention);
  const drop = valueOf(maintenance.settings.retentionDrop);
  const shortDays = valueOf(maintenance.settings.retentionShort);
  const shortSources = valueOf(maintenance.settings.retentionShortSources);
  const expiryMs = valueOf(delivery.settings.expiryMs);
  const failedMs = valueOf(delivery.settings.failedMs);
  return {
    namesRule: (rule) =>
      isDeepStrictEqual(rule.age, age) &&
      (rule.age === undefined || rule.drop === drop) &&
      rule.short?.days === shortDays &&
      isDeepStrictEqual(rule.short?.sources, shortSources),
    namesPeriods: (periods) => periods.expiryMs === expiryMs && periods.failedMs === failedMs,
  };
}

/** Whether --only names all of these settings. */
export function isNamed({ rule, periods }: RetentionSettings, only: Only): boolean {
  return (
    (rule === undefined || only.namesRule(rule)) && (periods === undefined || only.namesPeriods(periods))
  );
}

function splitWords(text: string): Map<string, string> {
  // A list of sources can have spaces, so a value ends only at the next name.
  const words = text.trim().split(/\s+(?=[A-Z][A-Z0-9_]*=)/);
  return new Map(
    words.map((word) => {
      const [, name, value] = /^(\w+)=(.*)$/s.exec(word) ?? [];
      if (name === undefined || value === undefined)
        throw new OperatorError(
          '--only takes settings, such as "WEIR_RETENTION=30d WEIR_RETENTION_DROP=true".',
        );
      return [name, value];
    }),
  );
}
