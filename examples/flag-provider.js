// An OpenFeature provider for flags that differ by user. The definitions are the setting `flags`, in flagd's format.
// It needs two packages: npm install @openfeature/server-sdk @openfeature/flagd-core
import { FlagdCore, MemoryStorage } from '@openfeature/flagd-core';
import { OpenFeatureEventEmitter, ProviderEvents } from '@openfeature/server-sdk';

/** A Standard Schema validator, so that an invalid definition leaves the last good ones in use. */
const definitions = {
  '~standard': {
    version: 1,
    vendor: 'flagd',
    validate(flags) {
      try {
        // Without the strict check, flagd accepts a faulty rule, and fails when it evaluates that.
        const isStrict = true;
        new MemoryStorage(console).setConfigurations(JSON.stringify({ flags }), isStrict);
        return { value: flags };
      } catch (error) {
        // The message may list hundreds of alternatives that did not match.
        const message = (error.cause ?? error).message.replace(/\s+/g, ' ').slice(0, 200);
        return { issues: [{ message }] };
      }
    },
  },
};

/** `layers` and `options` are those of `client.settings`. */
export function flagProvider(client, layers, options = {}) {
  const settings = client.settings(layers, { flags: {} }, { ...options, validate: { flags: definitions } });
  const core = new FlagdCore();
  const events = new OpenFeatureEventEmitter();
  settings.$onChange(() => {
    const flagsChanged = core.setConfigurations(JSON.stringify({ flags: settings.flags }));
    events.emit(ProviderEvents.ConfigurationChanged, { flagsChanged });
  });
  return {
    metadata: { name: 'raftline' },
    runsOn: 'server',
    events,
    initialize: () => settings.$ready,
    onClose: async () => settings.$close(),
    resolveBooleanEvaluation: async (...args) => core.resolveBooleanEvaluation(...args),
    resolveStringEvaluation: async (...args) => core.resolveStringEvaluation(...args),
    resolveNumberEvaluation: async (...args) => core.resolveNumberEvaluation(...args),
    resolveObjectEvaluation: async (...args) => core.resolveObjectEvaluation(...args),
  };
}
