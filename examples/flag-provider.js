// An OpenFeature provider for flags that differ by user. The definitions are the setting `flags`, in flagd's format.
// It needs two packages: npm install @openfeature/server-sdk @openfeature/flagd-core
import { FlagdCore, MemoryStorage } from '@openfeature/flagd-core';
import { ErrorCode, OpenFeatureEventEmitter, ProviderEvents } from '@openfeature/server-sdk';

const STATUS_INTERVAL_MS = 250;

/** Why flagd cannot use a definition. Undefined if it can. */
function findFault(name, definition) {
  try {
    // Without the strict check, flagd accepts a faulty rule, and fails when it evaluates that.
    const isStrict = true;
    new MemoryStorage(console).setConfigurations(JSON.stringify({ flags: { [name]: definition } }), isStrict);
    return undefined;
  } catch (error) {
    // The message may list hundreds of alternatives that did not match.
    return (error.cause ?? error).message.replace(/\s+/g, ' ').slice(0, 200);
  }
}

/** `layers` and `options` are those of `client.settings`. */
export function flagProvider(client, layers, options = {}) {
  const { onInvalid = ({ message }) => process.emitWarning(message, 'RaftlineWarning') } = options;
  const settings = client.settings(layers, { flags: {} }, options);
  const names = [layers].flat();
  const prefixes = names.map(name => name.replace(/^(optional:|only:)+/, '').replace(/[^/]$/, '$&/'));
  const core = new FlagdCore();
  const events = new OpenFeatureEventEmitter();
  /** By the name of the flag: its last good definition, and what is wrong with its present one. */
  const definitions = new Map();
  let faults = new Map();
  let status = ProviderEvents.Ready;
  let statusTimer;
  let isClosed = false;

  function publish() {
    const flagsChanged = core.setConfigurations(JSON.stringify({ flags: Object.fromEntries(definitions) }));
    if (flagsChanged.length > 0) events.emit(ProviderEvents.ConfigurationChanged, { flagsChanged });
  }

  function report(name, fault) {
    const sources = Object.entries(settings.$sources).flatMap(([path, prefix]) =>
      path === 'flags' || `${path}/`.startsWith(`flags/${name}/`) ? prefix : [],
    );
    const layer = prefixes.findLast(prefix => sources.includes(prefix)) ?? sources.at(-1) ?? prefixes.at(-1);
    const key = `${layer}flags/${name}`;
    const usesDefault = !definitions.has(name);
    const consequence = usesDefault ? 'uses an earlier layer or its default' : 'keeps its last value';
    const message = `${JSON.stringify(key)} is not valid (${fault}): the flag ${consequence}`;
    onInvalid({ name: 'flags', key, message, usesDefault });
  }

  settings.$onChange(() => {
    const known = faults;
    faults = new Map();
    for (const name of definitions.keys()) if (!Object.hasOwn(settings.flags, name)) definitions.delete(name);
    for (const [name, definition] of Object.entries(settings.flags)) {
      const fault = findFault(name, definition);
      if (fault === undefined) definitions.set(name, definition);
      else faults.set(name, fault);
    }
    publish();
    for (const [name, fault] of faults) if (known.get(name) !== fault) report(name, fault);
  });

  const lacksDefinition = name => faults.has(name) && !definitions.has(name);

  /** A new instance has no last good definition of a flag that a layer has broken, but the layers before it may. */
  async function readEarlierLayers() {
    for (let count = prefixes.length - 1; count > 0; count--) {
      if (!settings.$isCurrent || ![...faults.keys()].some(lacksDefinition)) return;
      const earlier = client.settings(names.slice(0, count), { flags: {} }, { onInvalid() {} });
      // If this fails, the other flags must still be served.
      await earlier.$ready.catch(() => {});
      earlier.$close();
      for (const [name, definition] of Object.entries(earlier.flags))
        if (lacksDefinition(name) && findFault(name, definition) === undefined)
          definitions.set(name, definition);
      publish();
    }
  }

  function updateStatus() {
    const before = status;
    if (settings.$failure !== undefined) status = ProviderEvents.Error;
    else status = settings.$isCurrent ? ProviderEvents.Ready : ProviderEvents.Stale;
    if (status !== before) events.emit(status, { message: settings.$failure?.message });
  }

  function resolverOf(type) {
    return async (name, value, ...rest) =>
      lacksDefinition(name)
        ? { value, reason: 'ERROR', errorCode: ErrorCode.PARSE_ERROR, errorMessage: faults.get(name) }
        : core.resolve(type, name, value, ...rest);
  }

  return {
    metadata: { name: 'raftline' },
    runsOn: 'server',
    events,
    async initialize() {
      await settings.$ready;
      await readEarlierLayers();
      // Settings have no event for `$isCurrent`. Reading it sends no request.
      if (!isClosed) statusTimer ??= setInterval(updateStatus, STATUS_INTERVAL_MS).unref();
    },
    async onClose() {
      isClosed = true;
      clearInterval(statusTimer);
      settings.$close();
    },
    resolveBooleanEvaluation: resolverOf('boolean'),
    resolveStringEvaluation: resolverOf('string'),
    resolveNumberEvaluation: resolverOf('number'),
    resolveObjectEvaluation: resolverOf('object'),
  };
}
