"""The settings in the file, read again only when it has changed: with thousands of rows, that takes a while."""

import asyncio
import contextlib
from typing import final

from gateway.common.settings.table import Settings, SettingsError
from gateway.common.util.files import FileVersion, file_version


@final
class SavedSettings:
    """The results are shared, and must not be changed."""

    def __init__(self, running: Settings) -> None:
        self._settings = running
        self._version: FileVersion = None
        self._fault = ""
        self._reading = asyncio.Lock()

    @property
    def last_read(self) -> Settings:
        return self._settings

    async def read(self) -> Settings:
        """Raises SettingsError."""
        if (path := self._settings.sources.config) is None:
            return self._settings
        async with self._reading:
            version = file_version(path, with_permissions=True)
            if version is None or version != self._version:
                try:
                    self._settings, self._fault = await asyncio.to_thread(self._settings.reload), ""
                except SettingsError as error:
                    self._fault = str(error)
                self._version = version
        if self._fault:
            raise SettingsError(self._fault)
        return self._settings

    async def last_valid(self) -> Settings:
        with contextlib.suppress(SettingsError):
            await self.read()
        return self._settings
