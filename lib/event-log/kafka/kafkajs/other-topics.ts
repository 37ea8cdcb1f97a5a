type Protocol = (options: { readonly topics: readonly string[] }) => { readonly response: object };

/** The kafkajs module that builds Metadata requests. */
interface MetadataRequests {
  protocol: (of: { readonly version: number }) => Protocol;
}

/**
 * Upstream asks for all topics when it needs only the brokers or the topics' names, and fails if any partition has no leader.
 * With this patch, only a request that names its topics fails, so another application's topic cannot stop Weir.
 */
export function ignoreOtherTopics(requests: MetadataRequests): void {
  const { protocol } = requests;
  requests.protocol = (of) => (options) => {
    const built = protocol(of)(options);
    if (options.topics.length > 0) return built;
    return { ...built, response: { ...built.response, parse: (data: unknown) => Promise.resolve(data) } };
  };
}
