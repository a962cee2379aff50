// The dialog that shows a command's predicted effect, asks, and sends the command.

import { Refusal, request } from './client.js';
import { moveTargets } from './cluster.js';
import { h, on, patch } from './dom.js';
import { english, t } from './language.js';
import { effects, remark, simulate } from './prediction.js';

/** @typedef {import('./language.js').Key} Key */

/** The question, the label of the button, the body of the request, and the same as a command line.
 * @param {Command} command @param {boolean} once @returns {[string, Key, object, string]} */
function describe(command, once) {
  if (command.name === 'move') {
    const { group, node } = command;
    return [t('askMove', group, node), 'move', { group, node, once }, `move ${group} ${node}${once ? ' --once' : ''}`];
  }
  const { name, ...body } = command;
  const { on } = command;
  switch (command.name) {
    case 'standby':
      return [t(on ? 'askStandby' : 'askOnline', command.node), on ? 'standby' : 'online', body, `${on ? name : 'online'} ${command.node}`];
    case 'maintenance':
      return [t(on ? 'askMaintenance' : 'askEndMaintenance'), on ? 'maintenance' : 'endMaintenance', body, `${name} ${on ? 'on' : 'off'}`];
    case 'drain':
      return [t(on ? 'askDrain' : 'askResume', command.server), on ? 'drain' : 'resume', body, `balancer ${on ? name : 'enable'} ${command.server}`];
  }
}

/** The facts that a simulation depends on. When they change, it runs again. @param {Scene} scene @param {Command} command */
const basisOf = ({ status, stale }, command) => JSON.stringify([
  command, stale, status.view, status.maintenance, status.file,
  status.nodes.map((node) => [node.role, node.standby, node.quarantined, node.health, node.placement]),
  status.groups.map((group) => [group.nodes, group.managed, group.placement]),
]);

/** One use of the dialog. */
export class Question {
  #once = true;
  #sending = false;
  #basis = '';
  /** @type {Api.Prediction | undefined} */
  #prediction;
  /** @type {[Key, unknown] | undefined} */
  #failure;
  #form = h('div');
  #dialog;
  #command;
  #scene;
  #report;

  /** @param {HTMLDialogElement} dialog @param {Command} command @param {Scene} scene
   * @param {(outcome: Outcome) => void} report gets the answer to the command, unless the dialog shows it */
  constructor(dialog, command, scene, report) {
    this.#dialog = dialog;
    this.#command = command;
    this.#scene = scene;
    this.#report = report;
    dialog.replaceChildren(this.#form);
    dialog.showModal();
    this.update();
    dialog.querySelector('button')?.focus();
  }

  get #isOpen() {
    return this.#dialog.open && this.#form.isConnected;
  }

  /** @param {Scene} scene */
  update(scene = this.#scene) {
    if (!this.#isOpen) return;
    this.#scene = scene;
    const basis = basisOf(scene, this.#command);
    if (basis !== this.#basis && !this.#sending && !scene.stale) void this.#predict(basis);
    this.#draw();
  }

  /** @param {string} basis */
  async #predict(basis) {
    this.#basis = basis;
    this.#prediction = undefined;
    if (this.#failure?.[0] === 'noPrediction') this.#failure = undefined;
    try {
      const prediction = await simulate(this.#command);
      if (basis === this.#basis) this.#prediction = prediction;
    } catch (error) {
      if (basis === this.#basis) this.#failure = ['noPrediction', error];
    }
    this.#draw();
  }

  get #maySend() {
    return this.#prediction?.refused === null && !this.#sending && !this.#scene.stale && this.#scene.operator;
  }

  async #send() {
    if (!this.#maySend) return;
    this.#sending = true;
    this.#failure = undefined;
    this.#draw();
    const [, , body, line] = describe(this.#command, this.#once);
    try {
      const done = await request(this.#command.name, { body });
      if (this.#isOpen) this.#dialog.close();
      this.#report({ line, good: !done.warning, text: () => t('accepted', done.nodes, done.of), detail: done.warning });
    } catch (error) {
      // After a timeout inside the node, the command may still take effect.
      const key = error instanceof Refusal && error.status < 500 ? 'refused' : 'lost';
      this.#failure = [key, error];
      if (!this.#isOpen) this.#report({ line, good: false, text: () => t(key), detail: error instanceof Refusal ? error.message : '' });
    }
    this.#sending = false;
    this.update();
  }

  /** @param {Command & {name: 'move'}} command */
  #moveOptions(command) {
    const group = this.#scene.status.groups.find(({ name }) => name === command.group);
    const targets = new Set([...(group ? moveTargets(this.#scene, group) : []), command.node]);
    const options = [...targets].map((name) => h('option', { 'data-key': name, value: name, selected: name === command.node }, name));
    return [
      command.choose && h('label.target', {}, t('target'), on(h('select', {}, options), 'change', ({ target }) => {
        command.node = /** @type {HTMLSelectElement} */ (target).value;
        this.update();
      })),
      h('label', {}, on(h('input', { type: 'checkbox' }), 'change', () => {
        this.#once = !this.#once;
        this.#draw();
      }), t('prefer')),
    ];
  }

  #draw() {
    const [command, scene, failure] = [this.#command, this.#scene, this.#failure];
    const [question, label, , line] = describe(command, this.#once);
    patch(this.#form,
      h('h2', { id: 'question' }, question),
      h('h3.soft', {}, t('predicted')),
      h('div.prediction', { 'aria-live': 'polite' },
        this.#prediction ? effects(scene, command, this.#prediction) : !failure && remark('busy', t('predicting'))),
      command.name === 'move' && this.#moveOptions(command),
      h('code.line', {}, `kodo ${line}`),
      h('div.failure', { role: 'alert' },
        scene.stale && remark('bad', t('staleDialog')),
        failure && remark('bad', t(failure[0]), ' ', failure[1] instanceof Refusal && english(failure[1].message))),
      h('div.buttons', {},
        on(h('button', { type: 'button' }, t('cancel')), 'click', () => this.#dialog.close()),
        // A disabled button would lose the focus.
        on(h('button.primary', { type: 'button', 'aria-disabled': String(!this.#maySend) }, t(label)), 'click', () => void this.#send())));
  }
}
