//! The bytes of the commands that are about alarms.
//!
//! ```text
//! alarm   │ 11 │ 0 clear, 1 raise │ kind: 1 no space, 2 corrupt │ member │
//! ```

use crate::alarm::{Alarm, AlarmKind};
use crate::command::AlarmCommand;

use super::{DecodeError, Reader, Sink, TAG_ALARM, Writer, flag};

const RAISE: u8 = 1;

impl<S: Sink> Writer<S> {
    pub(super) fn alarm(&mut self, command: AlarmCommand) {
        self.byte(TAG_ALARM);
        self.byte(flag(command.raise, RAISE));
        self.byte(match command.alarm.kind {
            AlarmKind::NoSpace => 1,
            AlarmKind::Corrupt => 2,
        });
        self.varint(command.alarm.member);
    }
}

impl Reader {
    pub(super) fn alarm(&mut self) -> Result<AlarmCommand, DecodeError> {
        let raise = self.flags(RAISE, "alarm's flags")? != 0;
        let kind = match self.byte("kind of alarm")? {
            1 => AlarmKind::NoSpace,
            2 => AlarmKind::Corrupt,
            _ => return Err(DecodeError::Malformed("kind of alarm")),
        };
        let member = self.varint("alarm's member")?;
        Ok(AlarmCommand { raise, alarm: Alarm { member, kind } })
    }
}
