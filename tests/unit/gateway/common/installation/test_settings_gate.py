"""New keys wait while another version may boot."""

import pytest

from gateway.common.installation import settings_gate, slots
from gateway.common.settings.table import SettingsError


@pytest.mark.parametrize("mark", [slots.TRIAL, slots.SWITCHING, slots.UNSETTLED])
def test_only_adding_a_new_key_is_refused(tmp_path, mark):
    new = "[[collector]]\n[[collector]]\nvalues.quoted_json = true"
    settings_gate.require_readable("", new, tmp_path)
    (tmp_path / mark).parent.mkdir(parents=True)
    (tmp_path / mark).touch()
    settings_gate.require_readable(new, new, tmp_path)
    settings_gate.require_readable(new, "", tmp_path)
    with pytest.raises(SettingsError, match="quoted_json"):
        settings_gate.require_readable("", new, tmp_path)
