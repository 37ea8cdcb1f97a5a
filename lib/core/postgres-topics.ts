/** The topics of the log in PostgreSQL. No Kafka topic can have such a name, so a position always says which log it is in. */
export const POSTGRES_TOPICS = { events: "postgres~events", deadLetters: "postgres~dead-letters" } as const;

/** The topics that an installation with this events topic may have stored from: it, and the one before `weir log move`. */
export function ownEventsTopics(current: string): string[] {
  return [current, POSTGRES_TOPICS.events];
}
