package ha

// In a simulation, an operator may elect a replica that lacks acknowledged appends. Those are then
// lost, and later masters need not have them.

// designate sends an operator's election request and returns its epoch, or 0 if it was refused.
func (s *sim) designate(id int64, unclean bool) int64 {
	if !s.ctl.up || s.ctl.paused {
		return 0
	}
	s.trace("an operator designates %d, unclean %v", id, unclean)
	s.ctl.lastResponse = Message{}
	out := s.ctl.c.Step(s.ctl.clock(), Message{Kind: MessageDesignate, From: NoReplica, To: NoReplica, ID: id, Unclean: unclean})
	if unclean && out.Send[0].Refusal == "" {
		s.orders[out.Send[0].Epoch] = id
	}
	s.ctl.output(out)
	if s.ctl.lastResponse.Refusal != "" {
		s.trace("refused: %s", s.ctl.lastResponse.Refusal)
		return 0
	}
	return s.ctl.lastResponse.Epoch
}

// withdraw cancels an election request.
func (s *sim) withdraw(id, epoch int64) {
	if !s.ctl.up || s.ctl.paused {
		return
	}
	s.trace("an operator withdraws %d of epoch %d", id, epoch)
	s.ctl.lastResponse = Message{}
	s.ctl.output(s.ctl.c.Step(s.ctl.clock(), Message{Kind: MessageWithdraw, From: NoReplica, To: NoReplica, ID: id, Epoch: epoch}))
	if s.ctl.lastResponse.Kind != "" && s.ctl.lastResponse.Refusal == "" {
		delete(s.orders, epoch)
	}
}

// checkLosses requires an active election request for each unclean election.
func (s *sim) checkLosses(state *ControllerState) {
	for _, l := range state.Losses {
		if l.Epoch > s.topLoss() {
			s.lossEpochs = append(s.lossEpochs, l.Epoch)
			if id, ok := s.orders[l.Epoch]; !ok || id != l.ID {
				s.fail("O: node %d is elected unclean under epoch %d, which no operator requested", l.ID, l.Epoch)
			}
		}
	}
}

// topLoss is the epoch of the last unclean election.
func (s *sim) topLoss() int64 {
	if len(s.lossEpochs) == 0 {
		return 0
	}
	return s.lossEpochs[len(s.lossEpochs)-1]
}

// forgive stops requiring the acknowledged and confirmed records that the elected replica lacks. It
// applies if that was elected unclean, or replaces such a replica that never served.
func (s *sim) forgive(n *simNode, epoch int64) {
	loss := s.topLoss()
	if loss <= s.forgiven || loss > epoch {
		return
	}
	s.forgiven = loss
	lacks := func(position int64, rec *simRecord) bool {
		return position > n.disk.end() || n.disk.log[position-1] != rec
	}
	for position, rec := range s.acknowledged {
		if lacks(position, rec) {
			delete(s.acknowledged, position)
		}
	}
	for k, rec := range s.confirmed {
		if lacks(int64(k)+1, rec) {
			s.confirmed = s.confirmed[:k:k]
			break
		}
	}
	s.trace("the records that node %d lacks are written off, %d are confirmed", n.id, len(s.confirmed))
}
