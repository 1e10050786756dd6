// Runs the project's programs in temporary folders, and waits for observable state.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

// Calls `probe` until it returns a truthy value, and returns that value.
export async function waitFor(subject, probe, timeoutMs = 60_000) {
  for (const deadline = Date.now() + timeoutMs; Date.now() < deadline; await sleep(100)) {
    const result = await probe();
    if (result) return result;
  }
  throw new Error(`Timed out waiting for ${subject}.`);
}

// Starts a program, and waits until it has written `readyFile`. The program inherits no environment, so a gateway
// cannot pick up the API key of a real provider.
export async function startProgram(bin, name, args, readyFile) {
  const folder = await mkdtemp(join(tmpdir(), 'console-'));
  const child = spawn(resolve(bin, name), args, { cwd: folder, env: {}, stdio: ['ignore', 'ignore', 'pipe'] });
  const kill = () => child.kill('SIGKILL');
  process.once('exit', kill);
  let log = '';
  child.stderr.on('data', chunk => { log += chunk; });
  const closed = new Promise(done => { child.once('close', done); });
  // Any other exit is a failure of the program.
  child.once('close', (code, signal) => {
    if (signal !== 'SIGKILL') console.log(`${name} exited with ${signal ?? code}:\n${log}`);
  });
  const stop = async () => {
    kill();
    process.off('exit', kill);
    await closed;
    await rm(folder, { recursive: true });
  };
  const read = async file => (await readFile(join(folder, file), 'utf8').catch(() => '')).trim();
  try {
    await once(child, 'spawn');
    const ready = await waitFor(`${name} to start`, () => {
      if (child.exitCode !== null) throw new Error(`${name} did not start.`);
      return read(readyFile);
    }, 240_000);
    return { ready, read, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
