import { setTimeout as sleep } from 'node:timers/promises';
import { runFleetStep } from './fleet-library.ts';
import { Histogram } from './histogram.ts';
import { openLineCallers } from './line-callers.ts';
import { openPromiseCallers, writeAll } from './promise-callers.ts';
import type { Callers, GeneratorCommand, GeneratorReply, LoadResult, Task } from './requests.ts';

async function run(task: Task): Promise<LoadResult> {
  const { clientKind, rate, warmUp, duration } = task;
  const latencies = new Histogram();
  const callers =
    clientKind === 'lines'
      ? await openLineCallers(task, latencies)
      : await openPromiseCallers(task, latencies);
  if (rate === undefined) callers.start();
  const pacer = rate === undefined ? undefined : startPacer(rate, callers);
  await sleep(warmUp);

  latencies.clear();
  const cpu = process.cpuUsage();
  const startedAt = performance.now();
  await sleep(duration);
  const elapsedMs = performance.now() - startedAt;
  const { user, system } = process.cpuUsage(cpu);
  const result = {
    opsPerSecond: (latencies.total * 1_000) / elapsedMs,
    p50: latencies.percentile(0.5),
    p99: latencies.percentile(0.99),
    p999: latencies.percentile(0.999),
    cpu: (user + system) / 1_000 / elapsedMs,
  };
  clearInterval(pacer);
  await callers.stop();
  if (result.opsPerSecond === 0) throw new Error(`${task.address} completed no request in ${duration} ms`);
  return result;
}

/**
 * Sends requests at a fixed rate. All requests of a millisecond are due when it begins, and their latency counts from then,
 * even if this process sends them late. So if a server stalls, all requests that were due meanwhile count as slow.
 */
function startPacer(rate: number, callers: Callers): NodeJS.Timeout {
  const start = Math.ceil(performance.now());
  let sent = 0;
  let dueAt = start;
  return setInterval(() => {
    for (; dueAt <= performance.now(); dueAt += 1) {
      const dueCount = Math.floor(((dueAt - start) * rate) / 1_000) - sent;
      if (dueCount > 0) callers.send(dueCount, dueAt);
      sent += dueCount;
    }
  }, 1);
}

async function execute(command: GeneratorCommand): Promise<GeneratorReply> {
  if ('run' in command) return { seen: await run(command.run) };
  if ('fleet' in command) return { seen: await runFleetStep(command.fleet) };
  await writeAll(command.prepare);
  return {};
}

process.on('disconnect', () => process.exit(0));
process.on('message', (command: GeneratorCommand) => {
  execute(command)
    .catch((error: unknown) => ({ error: error instanceof Error ? error.message : String(error) }))
    .then(reply => process.send?.(reply));
});
