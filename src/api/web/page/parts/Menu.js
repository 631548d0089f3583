/** One list of things to do, at the button or the place that asked for it. */
import { store, useStore } from '../base/store.js';
import { html, useEffect, useLayoutEffect, useRef } from '../base/preact.js';
import { Icon } from './Icon.js';

const opened = store(null);

/**
 * Shows `items`, each `{label, icon, run, danger}` or null for a line between two groups, at the event's element; of a
 * right click, at the pointer.
 */
export function openMenu(event, items) {
  event.preventDefault();
  event.stopPropagation();
  const from = event.currentTarget;
  const box = from.getBoundingClientRect();
  const place = event.type === 'contextmenu' ? { x: event.clientX, y: event.clientY } : { x: box.right, y: box.bottom + 4, isRight: true };
  // Buttons that are hidden until their row is pointed at cannot take the focus back.
  opened.set({ items: items.filter((item, at) => item || items[at - 1]), place, from });
}

export function MenuLayer() {
  const menu = useStore(opened);
  return menu && html`<${Menu} key=${menu.place.x + menu.place.y} ...${menu} />`;
}

function Menu({ items, place, from }) {
  const list = useRef(null);
  const close = () => {
    opened.set(null);
    from.focus({ preventScroll: true });
  };
  useLayoutEffect(() => {
    const { width, height } = list.current.getBoundingClientRect();
    const left = place.isRight ? place.x - width : place.x;
    list.current.style.left = `${Math.max(8, Math.min(left, innerWidth - width - 8))}px`;
    list.current.style.top = `${Math.max(8, Math.min(place.y, innerHeight - height - 8))}px`;
    list.current.querySelector('button').focus();
  }, []);
  useEffect(() => {
    const beside = (event) => !list.current?.contains(event.target) && opened.set(null);
    const gone = () => opened.set(null);
    addEventListener('pointerdown', beside, true);
    addEventListener('resize', gone);
    return () => {
      removeEventListener('pointerdown', beside, true);
      removeEventListener('resize', gone);
    };
  }, []);
  const key = (event) => {
    const buttons = [...list.current.querySelectorAll('button')];
    const at = buttons.indexOf(document.activeElement);
    const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: buttons.length - 1 }[event.key];
    if (event.key === 'Escape' || event.key === 'Tab') close();
    else if (to !== undefined) buttons[(to + buttons.length) % buttons.length].focus();
    else return;
    event.preventDefault();
    event.stopPropagation();
  };
  const choose = (item) => () => {
    close();
    item.run();
  };
  return html`
    <div class="menu" role="menu" ref=${list} onKeyDown=${key}>
      ${items.map((item) =>
        item
          ? html`<button type="button" role="menuitem" class=${item.danger ? 'danger' : ''} onClick=${choose(item)}>
              ${item.icon && html`<${Icon} name=${item.icon} size="18" />`}<span>${item.label}</span>
            </button>`
          : html`<hr />`,
      )}
    </div>
  `;
}
